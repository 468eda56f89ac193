// Shows a key or a value as coloured JSON, as text or in hex. JSON is only split into tokens and never parsed, so each
// number keeps the digits that its producer wrote.
import { Button, CopyButton, Segmented, Text, formatBytes, html, useMemo, useState } from '../../kit.js';

/** @typedef {{ base64: string, text: string | null, size_bytes: number, is_truncated: boolean }} Payload */
/** @typedef {{ kind?: 'key' | 'string' | 'number', text: string }} Token Punctuation and white space have no kind. */

const PREVIEW_LENGTH = 180;
const PREVIEW_HEX_BYTES = 24;
/** More would make the page slow, and is left to the download. */
const TEXT_LENGTH_MAX = 65_536;
const HEX_BYTES_MAX = 16_384;
const INDENT_MAX = 24;
const HEX_LINE_BYTES = 16;

const TOKEN = /([ \t\r\n]+|[{}[\],:])|("(?:[^"\\]|\\.)*")([ \t\r\n]*:)?|-?\d+(?:\.\d+)?(?:[eE][+-]?\d+)?|true|false|null/y;

/**
 * Returns null unless `text` is an object or an array, or with `isCut` the beginning of one.
 * @param {string} text
 * @param {boolean} isCut
 * @returns {Token[] | null}
 */
function tokensOf(text, isCut) {
  if (!/^\s*[{[]/.test(text)) return null;
  /** @type {Token[]} */
  const tokens = [];
  for (let at = 0; at < text.length; at = TOKEN.lastIndex) {
    TOKEN.lastIndex = at;
    const [whole, punctuation, string, colon] = TOKEN.exec(text) ?? [];
    if (whole === undefined) {
      const rest = text.slice(at);
      // The cut may have split a string or a word.
      return isCut && /^(?:"|[-+.a-z]{1,4}$)/i.test(rest) ? [...tokens, { kind: 'string', text: rest }] : null;
    }
    if (colon) tokens.push({ kind: 'key', text: string }, { text: ':' });
    else if (string) tokens.push({ kind: 'string', text: string });
    else if (!punctuation) tokens.push({ kind: 'number', text: whole });
    else if (punctuation.trim()) tokens.push({ text: punctuation });
    // Two values with only white space between them would look like one.
    else if (tokens.at(-1)?.kind && !/^[,}\]]?$/.test(text.charAt(TOKEN.lastIndex))) return null;
  }
  return tokens;
}

/**
 * @param {Token[]} tokens
 * @param {boolean} isIndented
 */
function coloured(tokens, isIndented) {
  let depth = 0;
  const newLine = (/** @type {string} */ otherwise) => (isIndented ? `\n${'  '.repeat(Math.max(0, Math.min(depth, INDENT_MAX)))}` : otherwise);
  const opens = (/** @type {Token | undefined} */ token) => token?.text === '{' || token?.text === '[';
  const closes = (/** @type {Token | undefined} */ token) => token?.text === '}' || token?.text === ']';
  return tokens.map((token, index) => {
    const { kind, text } = token;
    if (kind) return html`<span class=${`json-${kind}`}>${/^[ -~]*$/.test(text) ? text : html`<${Text} value=${text} />`}</span>`;
    depth += Number(opens(token)) - Number(closes(token));
    if (opens(token)) return closes(tokens[index + 1]) ? text : text + newLine('');
    if (closes(token)) return opens(tokens[index - 1]) ? text : newLine('') + text;
    return text + (text === ',' ? newLine(' ') : ' ');
  });
}

/** The first bytes of a payload, each as one character. */
const bytesOf = (/** @type {Payload} */ payload, /** @type {number} */ count) => atob(payload.base64.slice(0, Math.ceil(count / 3) * 4)).slice(0, count);
const hexOf = (/** @type {string} */ bytes) => [...bytes].map((byte) => byte.charCodeAt(0).toString(16).padStart(2, '0')).join(' ');

/** @param {Payload} payload */
function hexDump(payload) {
  const bytes = bytesOf(payload, HEX_BYTES_MAX);
  return Array.from({ length: Math.ceil(bytes.length / HEX_LINE_BYTES) }, (_, line) => {
    const part = bytes.slice(line * HEX_LINE_BYTES, (line + 1) * HEX_LINE_BYTES);
    return `${(line * HEX_LINE_BYTES).toString(16).padStart(4, '0')}  ${hexOf(part).padEnd(3 * HEX_LINE_BYTES)} ${part.replace(/[^ -~]/g, '.')}`;
  }).join('\n');
}

/**
 * The beginning of a payload in one line.
 * @param {{ payload: Payload | null, missing?: string, length?: number }} props
 */
export function PayloadPreview({ payload, missing = 'null', length = PREVIEW_LENGTH }) {
  return useMemo(() => {
    if (!payload) return html`<span class="muted">${missing}</span>`;
    if (payload.text === null) {
      return html`<code class="muted">${hexOf(bytesOf(payload, PREVIEW_HEX_BYTES))}${payload.size_bytes > PREVIEW_HEX_BYTES && ' …'}</code>`;
    }
    const isCut = payload.is_truncated || payload.text.length > length;
    const tokens = tokensOf(payload.text.slice(0, length), isCut);
    if (tokens) return html`<code>${coloured(tokens, false)}${isCut && '…'}</code>`;
    return html`<${Text} mono value=${payload.is_truncated ? `${payload.text}…` : payload.text} max=${length} />`;
  }, [payload]);
}

/** @param {{ label: string, payload: Payload, download: string }} props */
export function PayloadView({ label, payload, download }) {
  const text = payload.text?.slice(0, TEXT_LENGTH_MAX);
  const isTextCut = payload.is_truncated || text !== (payload.text ?? undefined);
  const json = useMemo(() => {
    const tokens = text === undefined ? null : tokensOf(text, isTextCut);
    return tokens && coloured(tokens, true);
  }, [payload]);
  const views = [...(json ? ['JSON'] : []), ...(text === undefined ? [] : ['Text']), 'Hex'];
  const [chosen, choose] = useState('');
  const view = views.includes(chosen) ? chosen : views[0];
  const isCut = view === 'Hex' ? payload.size_bytes > HEX_BYTES_MAX : isTextCut;
  const noun = label.toLowerCase();
  return html`<div class="record-part">
    <div class="row">
      <b>${label}</b><span class="hint">${formatBytes(payload.size_bytes)}</span>
      <div class="row push">
        ${views.length > 1 && html`<${Segmented} label=${`View of the ${noun}`} options=${views} value=${view} onChange=${choose} />`}
        ${!payload.is_truncated && html`<${CopyButton} text=${payload.text ?? payload.base64} label=${`Copy the ${noun}${payload.text === null ? ' as base64' : ''}`} />`}
        <${Button} small kind="quiet" icon="download" label=${`Download the ${noun}`} href=${download} download />
      </div>
    </div>
    <pre class=${view === 'Hex' ? 'hex' : undefined} role="group" aria-label=${label} tabindex="0">${
      view === 'JSON' ? json : view === 'Hex' ? hexDump(payload) : html`<${Text} multiline value=${text} />`}</pre>
    ${isCut && html`<p class="hint">This is only the beginning. The download has the whole ${noun}.</p>`}
  </div>`;
}
