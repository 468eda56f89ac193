// Templates. Names, keys and values are written by strangers, so every string that a template puts into the page has its
// control and direction characters replaced by escapes.
import htm from '../vendor/htm.js';
import { h } from '../vendor/preact.js';

/** @typedef {import('../vendor/preact.js').ComponentChildren} Children */

/** Characters that are invisible or reorder their neighbours. The joiners U+200C and U+200D are part of scripts and emoji. */
export const INVISIBLE = /([\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}\p{Cs}\u200b\u2060\ufeff])/gu;

/** @type {Record<string, string>} */
const SHORT_ESCAPES = { '\n': '\\n', '\r': '\\r', '\t': '\\t' };

/** @param {string} character */
export function escapeOf(character) {
  return SHORT_ESCAPES[character] ?? `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
}

/**
 * Replaces invisible characters by escapes, except line feeds and tabs.
 * @param {string} text
 */
export function visible(text) {
  return text.replace(INVISIBLE, (found) => (found === '\n' || found === '\t' ? found : escapeOf(found)));
}

/** @type {(child: any) => any} */
const visibleChild = (child) => {
  if (typeof child === 'string') return visible(child);
  return Array.isArray(child) ? child.map(visibleChild) : child;
};

export const html = htm.bind((type, props, ...children) => {
  if (typeof type !== 'string') return h(type, props, ...children);
  if (typeof props?.title === 'string') props.title = visible(props.title);
  return h(type, props, ...children.map(visibleChild));
});

/**
 * Joins the class names that are given.
 * @param {...unknown} names
 */
export function classes(...names) {
  return names.filter(Boolean).join(' ') || undefined;
}
