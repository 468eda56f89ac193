// Shows a key or a value as coloured JSON, as text or in hex, with marks on what a search has found.
import { Badge, Button, CopyButton, Notice, Segmented, Text, formatBytes, href, html, useMemo, useState } from '../../kit.js';
import { closes, fieldsOf, opens, tokensOf } from '../../lib/json.js';
import { FORMATS } from '../schemas/names.js';
import { isAt, rangesOf } from './matches.js';

/** @typedef {import('../../lib/json.js').Token} Token */
/** @typedef {import('./matches.js').Marks} Marks */
/** @typedef {import('./matches.js').Range} Range */
/** @typedef {{ format: string | null, schema_id: number | null, schema_guid: string | null, json: string | null, is_truncated: boolean, error: string | null }} Decoded */
/** @typedef {{ base64: string, text: string | null, size_bytes: number, is_truncated: boolean, decoded?: Decoded }} Payload */
/** @typedef {{ text: string | null, isCut: boolean, tokens: Token[] | null, fields: () => import('../../lib/json.js').Field[] }} Content */

const PREVIEW_LENGTH = 180;
/** A preview begins this many characters before a match that would otherwise be out of view. */
const PREVIEW_LEAD = 30;
const PREVIEW_HEX_BYTES = 24;
/** Numbers and UUIDs are at most this long, and are valid UTF-8 only by chance. */
const NUMBER_BYTES_MAX = 16;
/** More would make the page slow, and is left to the download. */
const TEXT_LENGTH_MAX = 65_536;
const HEX_BYTES_MAX = 16_384;
const INDENT_MAX = 24;
const HEX_LINE_BYTES = 16;

/** @type {WeakMap<Payload, Content>} */
const contents = new WeakMap();

/** Python writes all letters beyond ASCII as escapes. */
const withLetters = (/** @type {string} */ json) =>
  json.replace(/\\\\|\\u(?!00[0-9])([0-9a-f]{4})/gi, (escape, code) => (code ? String.fromCharCode(parseInt(code, 16)) : escape));

/**
 * What a payload means: its decoded JSON, or else its text. The text is null for bytes.
 * @param {Payload} payload
 * @returns {Content}
 */
export function contentOf(payload) {
  const known = contents.get(payload);
  if (known) return known;
  const { decoded, text: raw } = payload;
  const isBinary = raw?.startsWith('\0') || (payload.size_bytes <= NUMBER_BYTES_MAX && raw?.includes('\0'));
  const whole = decoded?.json ?? (isBinary ? null : raw);
  const isCut = (decoded?.json ? decoded : payload).is_truncated || (whole?.length ?? 0) > TEXT_LENGTH_MAX;
  const text = whole?.slice(0, TEXT_LENGTH_MAX) ?? null;
  const json = text && (decoded?.json || /^\s*[{[]/.test(text)) ? withLetters(text) : null;
  const tokens = json ? tokensOf(json, isCut) : null;
  /** @type {import('../../lib/json.js').Field[] | undefined} */
  let fields;
  const content = { text: tokens ? json : text, isCut, tokens, fields: () => (fields ??= fieldsOf(tokens ?? [])) };
  contents.set(payload, content);
  return content;
}

/**
 * @param {string} text
 * @param {number} at Where the text begins in that of the ranges.
 * @param {Range[]} ranges
 */
function marked(text, at, ranges, multiline = false) {
  const piece = (/** @type {string} */ value) => (/^[ -~]*$/.test(value) ? value : html`<${Text} value=${value} multiline=${multiline} />`);
  const pieces = [];
  let done = 0;
  for (const range of ranges) {
    const [start, end] = [Math.max(range[0] - at, done), Math.min(range[1] - at, text.length)];
    if (start >= end) continue;
    pieces.push(piece(text.slice(done, start)), html`<mark>${piece(text.slice(start, end))}</mark>`);
    done = end;
  }
  return [...pieces, piece(text.slice(done))];
}

/**
 * @param {Token[]} tokens
 * @param {Range[]} ranges
 * @param {boolean} isIndented
 */
function coloured(tokens, ranges, isIndented) {
  let depth = 0;
  const newLine = (/** @type {string} */ otherwise) => (isIndented ? `\n${'  '.repeat(Math.max(0, Math.min(depth, INDENT_MAX)))}` : otherwise);
  return tokens.map((token, index) => {
    const { kind, text, at } = token;
    if (kind) return html`<span class=${`json-${kind}`}>${marked(text, at, ranges)}</span>`;
    depth += Number(opens(token)) - Number(closes(token));
    if (opens(token)) return closes(tokens[index + 1]) ? text : text + newLine('');
    if (closes(token)) return opens(tokens[index - 1]) ? text : newLine('') + text;
    return text + (text === ',' ? newLine(' ') : ' ');
  });
}

/**
 * The tokens within a part of their text, in one line.
 * @param {Token[]} tokens
 * @param {Range[]} ranges
 * @param {Range} part
 */
function excerpt(tokens, ranges, [start, end]) {
  const within = tokens.filter(({ at, text }) => at + text.length > start && at < end);
  return coloured(within.map(({ kind, text, at }) => ({ kind, at: Math.max(at, start), text: text.slice(Math.max(0, start - at), end - at) })), ranges, false);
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
 * A payload in one line: its beginning, or the part with the first match of a text. `valuesOnly` leaves out the names of its fields.
 * @param {{ payload: Payload | null, missing?: string, length?: number, valuesOnly?: boolean, marks?: Marks }} props
 */
export function PayloadPreview({ payload, missing = 'null', length = PREVIEW_LENGTH, valuesOnly, marks = {} }) {
  return useMemo(() => {
    if (!payload) return html`<span class="muted">${missing}</span>`;
    const { text, tokens, isCut } = contentOf(payload);
    if (text === null) return html`<code class="muted">${hexOf(bytesOf(payload, PREVIEW_HEX_BYTES))}${payload.size_bytes > PREVIEW_HEX_BYTES && ' …'}</code>`;
    if (text === '') return html`<${Text} value="" />`;
    // The fields that meet conditions are marked in their own columns.
    const ranges = rangesOf(text, { ...marks, conditions: [] });
    if (valuesOnly && tokens) {
      const values = tokens.filter(({ kind }) => kind && kind !== 'key').map(({ kind, text: value, at }) =>
        (kind === 'string' ? marked(value.slice(1, -1).slice(0, length), at + 1, ranges) : marked(value, at, ranges)));
      return html`<code><span class="muted">${values[0]}</span>${values.slice(1).map((value, index) => [index ? ' · ' : ' ', value])}</code>`;
    }
    const lead = length > PREVIEW_LENGTH ? 0 : (ranges[0]?.[0] ?? 0) - PREVIEW_LEAD;
    const start = lead > PREVIEW_LEAD / 2 ? (tokens?.find(({ at, kind }) => kind === 'key' && at >= lead && at <= lead + PREVIEW_LEAD)?.at ?? lead) : 0;
    const end = start + length;
    const shown = payload.decoded?.format === 'KEY_TYPE' ? marked(text.replaceAll('"', ''), 0, ranges)
      : tokens ? excerpt(tokens, ranges, [start, end]) : marked(text.slice(start, end).replace(/^\p{Cs}|\p{Cs}$/gu, ''), start, ranges);
    return html`<code>${start > 0 && '…'}${shown}${(isCut || text.length > end) && '…'}</code>`;
  }, [payload, JSON.stringify([marks, String(marks.pattern)])]);
}

/**
 * The values of a payload at a path, for a column. A string stands without its quotes.
 * @param {{ payload: Payload | null, steps: import('./matches.js').Steps, marks: Marks }} props
 */
export function FieldPreview({ payload, steps, marks }) {
  return useMemo(() => {
    const content = payload && contentOf(payload);
    const fields = content?.fields().filter((field) => isAt(field, steps)) ?? [];
    if (!content || !fields.length) return content?.isCut ? html`<span class="muted" title="The list has only the beginning of this value.">…</span>` : html`<${Text} value=${null} />`;
    const ranges = rangesOf(content.text ?? '', marks, content.fields);
    return html`<code>${fields.slice(0, PREVIEW_LEAD).map(({ tokens }, index) => {
      const [{ kind, text, at }] = tokens;
      if (text === 'null') return [index > 0 && ', ', html`<span class="muted">${marked(text, at, ranges)}</span>`];
      const shown = kind === 'string' ? marked(text.slice(1, -1).slice(0, PREVIEW_LENGTH), at + 1, ranges)
        : kind ? marked(text, at, ranges) : excerpt(tokens, ranges, [at, at + PREVIEW_LENGTH]);
      return [index > 0 && ', ', shown];
    })}</code>`;
  }, [payload, JSON.stringify([steps, marks, String(marks.pattern)])]);
}

/** @param {{ payload: Payload | null }} props */
export function UndecodedBadge({ payload }) {
  const error = payload?.decoded?.error;
  return error ? html`<${Badge} tone="warn" title=${error}>Not decoded<//>` : null;
}

/** @param {{ decoded?: Decoded, subject: string }} props */
export function SchemaLink({ decoded, subject }) {
  const id = decoded?.schema_id ?? decoded?.schema_guid;
  if (!id) return null;
  const format = FORMATS[decoded?.format ?? ''];
  return html`<a class="schema-link" href=${href('schema', { name: id, subject })}>${format ? `${format}, schema` : 'Schema'} ${decoded?.schema_id ? 'id' : 'GUID'} ${id}</a>`;
}

/** @param {{ label: string, payload: Payload, subject: string, download: string, marks?: Marks }} props */
export function PayloadView({ label, payload, subject, download, marks }) {
  const { decoded } = payload;
  const content = contentOf(payload);
  const text = decoded?.json ? undefined : payload.text?.slice(0, TEXT_LENGTH_MAX);
  const json = useMemo(() => content.tokens && coloured(content.tokens, rangesOf(content.text ?? '', marks, content.fields), true), [payload]);
  const views = [...(json ? ['JSON'] : []), ...(text === undefined ? [] : ['Text']), 'Hex'];
  const [chosen, choose] = useState('');
  const view = views.includes(chosen) ? chosen : content.text === null ? 'Hex' : views[0];
  const isCut = view === 'Hex' ? payload.size_bytes > HEX_BYTES_MAX : content.isCut;
  const noun = label.toLowerCase();
  const copied = view === 'JSON' && decoded?.json ? decoded.json : payload.text;
  return html`<div class="record-part">
    <div class="row">
      <b>${label}</b><span class="hint">${formatBytes(payload.size_bytes)}</span><${SchemaLink} decoded=${decoded} subject=${subject} />
      <div class="row push">
        ${views.length > 1 && html`<${Segmented} label=${`View of the ${noun}`} options=${views} value=${view} onChange=${choose} />`}
        ${!payload.is_truncated && html`<${CopyButton} text=${copied ?? payload.base64} label=${`Copy the ${noun}${copied === null ? ' as base64' : ''}`} />`}
        <${Button} small kind="quiet" icon="download" label=${`Download the ${noun}`} href=${download} download />
      </div>
    </div>
    ${decoded?.error && html`<${Notice} tone="warn" title=${`The ${noun} is not decoded`}>${decoded.error}<//>`}
    <pre class=${view === 'Hex' ? 'hex' : undefined} role="group" aria-label=${label} tabindex="0">${
      view === 'JSON' ? json : view === 'Hex' ? hexDump(payload) : text ? marked(text, 0, rangesOf(text, marks), true) : html`<${Text} value="" />`}</pre>
    ${isCut && html`<p class="hint">This is only the beginning. The download has the whole ${noun}.</p>`}
  </div>`;
}
