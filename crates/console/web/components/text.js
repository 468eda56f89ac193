// Small pieces of text: a stranger's string, links to topics and groups, times, badges and commands to copy.
import { useState } from '../vendor/preact-hooks.js';
import { MISSING, formatAgo, formatTime } from '../lib/format.js';
import { INVISIBLE, classes, escapeOf, html } from '../lib/html.js';
import { href } from '../lib/route.js';
import { Button } from './form.js';

/** @typedef {import('../lib/html.js').Children} Children */
/** @typedef {'good' | 'warn' | 'bad' | 'info'} Tone */

/** A record of a million control characters must not become a million elements. Further escapes are plain text. */
const MARKED_ESCAPES_MAX = 500;

/**
 * A string that a client has chosen. Escapes are marked, so that they differ from a backslash in the string itself.
 * @param {{ value: string | null | undefined, mono?: boolean, multiline?: boolean, max?: number }} props
 */
export function Text({ value, mono, multiline, max = Infinity }) {
  if (value == null || value === '') return html`<span class="muted">${value === '' ? '(empty)' : MISSING}</span>`;
  const parts = (value.length > max ? `${value.slice(0, max).replace(/\p{Cs}$/u, '')}…` : value).split(INVISIBLE);
  const shown = parts.map((part, index) => {
    if (index % 2 === 0 || (multiline && (part === '\n' || part === '\t'))) return part;
    return index < 2 * MARKED_ESCAPES_MAX ? html`<span class="escape">${escapeOf(part)}</span>` : escapeOf(part);
  });
  return html`<bdi class=${classes('text', mono && 'mono', multiline && 'multiline')}>${shown}</bdi>`;
}

/**
 * A message of the API as a sentence: it begins with a capital, ends with a stop, and has code where it has backticks.
 * @param {{ text: string | null | undefined }} props
 */
export function Sentence({ text }) {
  if (!text) return null;
  // A first word before "has" or "is" is mostly the name of a topic or of an argument, and names keep their case.
  const isName = /^(?!(?:there|it|this|that|nothing|access) )\S+ (?:has|is|does) /.test(text);
  const sentence = text.replace(/^[a-z](?=[a-z]*[ ,])/, (initial) => (isName ? initial : initial.toUpperCase())).replace(/[^.!?…]$/u, '$&.');
  return html`<span>${sentence.split(/`([^`]+)`/).map((part, index) => (index % 2 ? html`<code>${part}</code>` : part))}</span>`;
}

/** @param {{ name: string, tab?: string }} props */
export function TopicLink({ name, tab }) {
  return html`<a class="name" href=${href('topic', { name, tab })}><${Text} value=${name} /></a>`;
}

/** @param {{ name: string }} props */
export function GroupLink({ name }) {
  return html`<a class="name" href=${href('group', { name })}><${Text} value=${name} max=${200} /></a>`;
}

/** @param {{ value: import('../lib/format.js').Numeric, ago?: boolean, milliseconds?: boolean }} props */
export function Time({ value, ago, milliseconds }) {
  const [absolute, relative] = [formatTime(value, { milliseconds }), formatAgo(value)];
  return html`<span class="nowrap" title=${ago ? absolute : relative}>${ago ? relative : absolute}</span>`;
}

/** @param {{ tone?: Tone, dot?: boolean, title?: string, children: Children }} props */
export function Badge({ tone, dot, title, children }) {
  return html`<span class=${classes('badge', tone, dot && 'dot')} title=${title}>${children}</span>`;
}

/** @param {string} text */
async function copy(text) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  // A page that is served without TLS beyond loopback has no `navigator.clipboard`.
  const fill = (/** @type {ClipboardEvent} */ event) => {
    event.clipboardData?.setData('text/plain', text);
    event.preventDefault();
  };
  document.addEventListener('copy', fill);
  const isCopied = document.execCommand('copy');
  document.removeEventListener('copy', fill);
  if (!isCopied) throw new Error('The browser does not allow copying.');
}

/** @param {{ text: string, label?: string }} props */
export function CopyButton({ text, label = 'Copy' }) {
  const [result, setResult] = useState('');
  const onClick = async () => {
    setResult(await copy(text).then(() => 'Copied', () => 'The browser does not allow copying'));
    setTimeout(() => setResult(''), 2000);
  };
  const icon = result === 'Copied' ? 'check' : result ? 'warn' : 'copy';
  return html`<${Button} kind="quiet" small icon=${icon} label=${result || label} onClick=${onClick} />`;
}

/**
 * A shell command with a button that copies it.
 * @param {{ text: string }} props
 */
export function Command({ text }) {
  return html`<div class="command"><code>${text}</code><${CopyButton} text=${text} label="Copy the command" /></div>`;
}
