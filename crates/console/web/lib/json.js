// JSON as tokens. It is never parsed into values, so each number keeps the digits that its producer wrote.

/** @typedef {{ kind?: 'key' | 'string' | 'number', text: string, at: number }} Token Punctuation has no kind. */
/** @typedef {{ steps: (string | number)[], tokens: Token[] }} Field A value at any depth, and the names and indexes that lead to it. */

const TOKEN = /([ \t\r\n]+|[{}[\],:])|("(?:[^"\\]|\\.)*")([ \t\r\n]*:)?|-?\d+(?:\.\d+)?(?:[eE][+-]?\d+)?|true|false|null/y;
/** The brokers follow no longer path. */
const STEPS_MAX = 32;
const EXPONENT_MAX = 1000;

export const opens = (/** @type {Token | undefined} */ token) => token?.text === '{' || token?.text === '[';
export const closes = (/** @type {Token | undefined} */ token) => token?.text === '}' || token?.text === ']';

/**
 * Returns null unless `text` is JSON, or with `isCut` the beginning of it.
 * @param {string} text
 * @param {boolean} isCut
 * @returns {Token[] | null}
 */
export function tokensOf(text, isCut) {
  /** @type {Token[]} */
  const tokens = [];
  for (let at = 0; at < text.length; at = TOKEN.lastIndex) {
    TOKEN.lastIndex = at;
    const [whole, punctuation, string, colon] = TOKEN.exec(text) ?? [];
    if (whole === undefined) {
      const rest = text.slice(at);
      // The cut may have split a string or a word.
      return isCut && /^(?:"|[-+.a-z]{1,4}$)/i.test(rest) ? [...tokens, { kind: 'string', text: rest, at }] : null;
    }
    if (colon) tokens.push({ kind: 'key', text: string, at }, { text: ':', at: TOKEN.lastIndex - 1 });
    else if (string) tokens.push({ kind: 'string', text: string, at });
    else if (!punctuation) tokens.push({ kind: 'number', text: whole, at });
    else if (punctuation.trim()) tokens.push({ text: punctuation, at });
    // Two values with only white space between them would look like one.
    else if (tokens.at(-1)?.kind && !/^[,}\]]?$/.test(text.charAt(TOKEN.lastIndex))) return null;
  }
  return tokens;
}

/**
 * The content of a JSON string. One with an invalid escape stays as it is.
 * @param {string} quoted
 * @returns {string}
 */
export function unquoted(quoted) {
  try {
    return JSON.parse(quoted);
  } catch {
    return quoted;
  }
}

/**
 * Returns the values that are followed by more JSON. A number at a cut may lack digits, and so is left out.
 * @param {Token[]} tokens
 */
export function fieldsOf(tokens) {
  /** @type {Field[]} */
  const fields = [];
  /** @type {{ step: string | number, start: number }[]} */
  const path = [];
  tokens.forEach((token, index) => {
    const last = path.at(-1);
    if (last && (closes(token) || token.text === ',') && index > last.start && path.length <= STEPS_MAX) {
      fields.push({ steps: path.map(({ step }) => step), tokens: tokens.slice(last.start, index) });
    }
    if (opens(token)) path.push({ step: 0, start: index + 1 });
    else if (closes(token)) path.pop();
    else if (last && token.kind === 'key') Object.assign(last, { step: unquoted(token.text), start: index + 2 });
    else if (last && token.text === ',') Object.assign(last, { step: typeof last.step === 'number' ? last.step + 1 : '', start: index + 1 });
  });
  return fields;
}

/**
 * Compares two numbers in JSON's syntax exactly. The result is -1, 0 or 1, or NaN if one is no such number.
 * @param {string} a
 * @param {string} b
 */
export function compareNumbers(a, b) {
  const [first, second] = [a, b].map((text) => {
    const [, whole, fraction = '', exponent = '0'] = /^(-?\d{1,1000})(?:\.(\d{1,1000}))?(?:e([+-]?\d+))?$/i.exec(text) ?? [];
    return whole && Math.abs(Number(exponent)) <= EXPONENT_MAX ? { digits: BigInt(whole + fraction), scale: Number(exponent) - fraction.length } : null;
  });
  if (!first || !second) return NaN;
  const [left, right] = [first, second].map(({ digits, scale }) => digits * 10n ** BigInt(scale - Math.min(first.scale, second.scale)));
  return Number(left > right) - Number(left < right);
}
