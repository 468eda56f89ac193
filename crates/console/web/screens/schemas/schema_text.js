// A schema as numbered, coloured lines, and the difference between two schemas by their lines.
import { Text, classes, html, plural, useMemo } from '../../kit.js';
import { closes, opens, tokensOf } from '../../lib/json.js';

/** @typedef {{ name: string, subject: string, version: number | null }} Reference */
/** @typedef {{ id: number | null, guid: string | null, format: string, text: string, references: Reference[] }} Schema */
/** @typedef {{ kind?: string, text: string }[]} Line */
/** @typedef {{ line: Line, before?: number, after?: number }} Row A line with its numbers in the two texts. */

/** A nested object or array up to this length stays in one line, so that a field is mostly one line of a diff. */
const INLINE_LENGTH_MAX = 88;
const INDENT_MAX = 40;
const LINES_MAX = 5000;
/** Beyond this many pairs of lines, all between the first and the last change counts as changed. */
const PAIRS_MAX = 4_000_000;
const CONTEXT_LINES = 8;
const PROTOBUF_WORDS = /("(?:[^"\\]|\\.)*")|\b(\d+)\b|(?<=^ *)(syntax|package|import|option|message|enum|oneof|service|rpc|extend|reserved|repeated|optional|required)\b|\w+|[^"\w]+|"/g;

/** @param {import('../../lib/json.js').Token[]} tokens */
function jsonLines(tokens) {
  /** @type {Line[]} */
  const lines = [[]];
  const isShort = (/** @type {number} */ start) => {
    for (let [index, open, length] = [start, 0, 0]; index < tokens.length && length <= INLINE_LENGTH_MAX; index++) {
      open += Number(opens(tokens[index])) - Number(closes(tokens[index]));
      length += tokens[index].text.length + Number(/^[,:]$/.test(tokens[index].text));
      if (open === 0) return true;
    }
    return false;
  };
  let [depth, inlineDepth] = [0, 0];
  const newLine = (/** @type {number} */ deeper) => {
    depth += deeper;
    lines.push([{ text: '  '.repeat(Math.max(0, Math.min(depth, INDENT_MAX))) }]);
  };
  tokens.forEach((token, index) => {
    const isList = /^"(fields|properties)"$/.test(tokens[index - 2]?.text) && !closes(tokens[index + 1]);
    if (opens(token) && (inlineDepth > 0 || (depth > 0 && !isList && isShort(index)))) inlineDepth++;
    if (closes(token) && !inlineDepth) newLine(-1);
    lines[lines.length - 1].push(token);
    if (token.text === ':' || (token.text === ',' && inlineDepth)) lines[lines.length - 1].push({ text: ' ' });
    if (inlineDepth) inlineDepth -= Number(closes(token));
    else if (opens(token) || token.text === ',') newLine(Number(opens(token)));
  });
  return lines;
}

/**
 * @param {Schema} schema
 * @returns {Line[]}
 */
function linesOf({ format, text }) {
  const tokens = format !== 'PROTOBUF' && tokensOf(text, false);
  if (tokens) return jsonLines(tokens);
  return text.trimEnd().split(/\r?\n/).map((line) =>
    [...line.matchAll(PROTOBUF_WORDS)].map(([word, string, number, keyword]) => ({ text: word, kind: string ? 'string' : number ? 'number' : keyword && 'key' })));
}

const textOf = (/** @type {Line} */ line) => line.map(({ text }) => text).join('');
export const prettyText = (/** @type {Schema} */ schema) => linesOf(schema).map(textOf).join('\n');

/**
 * Pairs the lines by a longest common subsequence. The comma that a line gets when another is added after it is no change.
 * @param {Line[]} before
 * @param {Line[]} after
 */
function difference(before, after) {
  const [old, now] = [before, after].map((lines) => lines.map((line) => textOf(line).replace(/,$/, '')));
  let [start, oldEnd, nowEnd] = [0, old.length, now.length];
  while (start < Math.min(oldEnd, nowEnd) && old[start] === now[start]) start++;
  while (start < Math.min(oldEnd, nowEnd) && old[oldEnd - 1] === now[nowEnd - 1]) [oldEnd, nowEnd] = [oldEnd - 1, nowEnd - 1];
  const width = nowEnd - start + 1;
  const common = new Uint16Array((oldEnd - start + 1) * width <= PAIRS_MAX ? (oldEnd - start + 1) * width : 0);
  /** @type {(i: number, j: number) => number} How many lines the changed parts have in common from these on. */
  const rest = (i, j) => common[(i - start) * width + j - start] ?? 0;
  for (let i = oldEnd - 1; common.length && i >= start; i--) {
    for (let j = nowEnd - 1; j >= start; j--) common[(i - start) * width + j - start] = old[i] === now[j] ? rest(i + 1, j + 1) + 1 : Math.max(rest(i + 1, j), rest(i, j + 1));
  }
  /** @type {Row[]} */
  const rows = [];
  for (let [i, j] = [0, 0]; i < old.length || j < now.length; ) {
    const [hasOld, hasNew] = [i >= start && i < oldEnd, j >= start && j < nowEnd];
    if (hasOld === hasNew && old[i] === now[j]) rows.push({ line: after[j], before: ++i, after: ++j });
    else if (hasOld && (!hasNew || rest(i + 1, j) >= rest(i, j + 1))) rows.push({ line: before[i], before: ++i });
    else rows.push({ line: after[j], after: ++j });
  }
  return rows;
}

/** @param {{ row: Row, isDiff: boolean }} props */
function LineView({ row: { line, before, after }, isDiff }) {
  const [tag, sign] = !isDiff || (before && after) ? ['span', ''] : after ? ['ins', '+'] : ['del', '−'];
  return html`<div class=${classes('schema-line', tag === 'ins' && 'good', tag === 'del' && 'bad')}>
    ${isDiff && html`<span class="line-number">${before}</span>`}<span class="line-number">${after}</span>${isDiff && html`<span class="sign">${sign}</span>`}
    <${tag} class="line">${line.map(({ kind, text }) => {
      const shown = /^[ -~]*$/.test(text) ? text : html`<${Text} value=${text} />`;
      return kind ? html`<span class=${`json-${kind}`}>${shown}</span>` : shown;
    })}<//>
  </div>`;
}

/**
 * With `before` it shows what has changed since that schema, and leaves out the lines far from a change.
 * @param {{ schema: Schema, before?: Schema }} props
 */
export function SchemaText({ schema, before }) {
  return useMemo(() => {
    const lines = linesOf(schema);
    /** @type {Row[]} */
    const rows = before ? difference(linesOf(before), lines) : lines.map((line, index) => ({ line, after: index + 1 }));
    const [added, removed] = [rows.filter((row) => !row.before).length, rows.filter((row) => !row.after).length];
    const isShown = (/** @type {number} */ index) =>
      !before || rows.slice(Math.max(0, index - CONTEXT_LINES), index + CONTEXT_LINES + 1).some((row) => !row.before || !row.after);
    const shown = rows.flatMap((row, index) => {
      if (isShown(index)) return [html`<${LineView} row=${row} isDiff=${!!before} />`];
      return index === 0 || isShown(index - 1) ? [html`<div class="schema-gap">Unchanged lines</div>`] : [];
    });
    return html`${before && html`<p class="schema-changes" role="status">${added + removed ? `${plural(added, 'line')} added, ${removed} removed` : 'The texts are the same'}</p>`}
      <div class="schema-text" role="group" aria-label=${before ? 'Changes of the schema' : 'Schema'}>
        ${shown.slice(0, LINES_MAX)}
        ${shown.length > LINES_MAX && html`<div class="schema-gap">${plural(shown.length - LINES_MAX, 'more line')}; a copy has all</div>`}
      </div>`;
  }, [schema.text, before?.text]);
}
