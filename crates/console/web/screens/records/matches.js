// The paths and conditions of a search, as far as the page needs them for its columns and marks. The brokers decide what matches.
import { compareNumbers, unquoted } from '../../lib/json.js';

/** @typedef {import('../../lib/json.js').Field} Field */
/** @typedef {(string | number | null)[]} Steps Null stands for any index. */
/** @typedef {[start: number, end: number]} Range */
/** @typedef {{ steps: Steps, operator?: string, operand: string }} Condition */
/** @typedef {{ pattern?: RegExp, lengthMax?: number, conditions?: Condition[], isWhole?: boolean }} Marks What is marked in a payload. */

const STRING = String.raw`"(?:[^"\\]|\\.)*"`;
const NAME = String.raw`[^\s.,[\]=!<>~&|"']+`;
const STEP = new RegExp(String.raw`\[(?:(\d+)|\*|(${STRING}))\]|(${NAME})`, 'g');
const PATH = String.raw`(?:${STEP.source.replaceAll(/\((?!\?)/g, '(?:')}|\.)+`;
const CONDITION = new RegExp(String.raw`(${PATH})\s*(?:(==|!=|<=|>=|[=<>~])\s*(${STRING}|(?:(?!&&|\|\|).)*))?`, 'g');
/** @type {Record<string, number[]>} */
const ORDERS = { '=': [0], '==': [0], '<': [-1], '<=': [-1, 0], '>': [1], '>=': [0, 1] };
/** A browser's regular expressions backtrack, so each repetition shortens the text on which one is tried. */
const LENGTH_MAX_BY_REPETITIONS = [65_536, 2048, 256];
const CHOICES_MAX = 6;
const RANGES_MAX = 200;

/** @type {(path: string) => Steps} */
const stepsOf = (path) =>
  [...path.replace(/^\$\./, '').matchAll(STEP)].map(([, index, quoted, name]) => name ?? (quoted ? unquoted(quoted) : index ? Number(index) : null));

/** @param {Steps} steps */
export function pathOf(steps) {
  const isName = (/** @type {string} */ step) => step !== '$' && new RegExp(`^${NAME}$`).test(step);
  return steps.map((step, index) => {
    if (typeof step !== 'string') return `[${step ?? '*'}]`;
    return isName(step) ? (index ? '.' : '') + step : `[${JSON.stringify(step)}]`;
  }).join('');
}

/** The paths in a list with commas. */
export const pathsOf = (list = '') => [...list.matchAll(new RegExp(PATH, 'g'))].map(([path]) => stepsOf(path)).filter((steps) => steps.length);

/** @type {(field: Field, steps: Steps) => boolean} */
export const isAt = (field, steps) =>
  field.steps.length === steps.length && field.steps.every((step, index) => step === (steps[index] ?? (typeof step === 'number' && step)));

/**
 * @param {Field} field
 * @param {Condition} condition
 */
function meets({ tokens: [{ kind, text }] }, { operator, operand }) {
  if (!operator) return true;
  const isQuoted = operand.startsWith('"');
  const [value, wanted] = [kind === 'string' ? unquoted(text) : text, isQuoted ? unquoted(operand) : operand];
  if (operator === '~') return value.includes(wanted);
  const order = kind === 'string' ? Number(value > wanted) - Number(value < wanted) : isQuoted ? NaN : value === wanted ? 0 : compareNumbers(value, wanted);
  return operator === '!=' ? order !== 0 : ORDERS[operator].includes(order);
}

/**
 * @param {Record<string, string>} params
 * @returns {Marks}
 */
function textMarks({ text, regex, ignore_case: ignoresCase }) {
  if (!text) return {};
  const source = regex ? text : text.replace(/[$()*+.?[\\\]^{|}]/g, '\\$&');
  const syntax = source.replace(/\\./gs, 'x');
  const lengthMax = LENGTH_MAX_BY_REPETITIONS[syntax.match(/[*+{]/g)?.length ?? 0];
  if (!lengthMax || /\)[*+{]/.test(syntax) || (syntax.match(/[?|]/g)?.length ?? 0) > CHOICES_MAX) return {};
  try {
    return { pattern: new RegExp(source, ignoresCase ? 'giu' : 'gu'), lengthMax };
  } catch {
    // The brokers know some syntax that browsers do not. Their matches are listed without marks.
    return {};
  }
}

/**
 * @param {Record<string, string>} params The parameters of the URL.
 * @returns {Record<'key' | 'value' | 'header', Marks>}
 */
export function marksOf(params) {
  const header = textMarks(params);
  const conditions = [...(params.field ?? '').matchAll(CONDITION)].map(([, path, operator, operand = '']) => ({ steps: stepsOf(path), operator, operand: operand.trim() }));
  return { key: { ...header, isWhole: !!params.key }, value: { ...header, conditions: conditions.filter(({ steps }) => steps.length) }, header };
}

/**
 * The parts of a text that are marked, in the order of their starts.
 * @param {string} text
 * @param {Marks} marks
 * @param {() => Field[]} fields
 * @returns {Range[]}
 */
export function rangesOf(text, { pattern, lengthMax, conditions = [], isWhole } = {}, fields = () => []) {
  if (isWhole) return [[0, text.length]];
  const found = pattern ? [...text.slice(0, lengthMax).matchAll(pattern)].filter(([match]) => match) : [];
  const met = conditions.flatMap((condition) => fields().filter((field) => isAt(field, condition.steps) && meets(field, condition)));
  /** @type {Range[]} */
  const ranges = [
    ...found.map(({ 0: match, index }) => /** @type {Range} */ ([index, index + match.length])),
    ...met.map(({ tokens: [{ at, text: first }] }) => /** @type {Range} */ ([at, at + first.length])),
  ];
  return ranges.sort((a, b) => a[0] - b[0]).slice(0, RANGES_MAX);
}
