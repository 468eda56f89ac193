// Modal dialogs and toasts. The shell shows them, so a dialog stays open when polling removes the row that opened it.
import { useId, useLayoutEffect, useRef } from '../vendor/preact-hooks.js';
import { classes, html } from '../lib/html.js';
import { createStore } from '../lib/store.js';
import { Button } from './form.js';
import { Icon } from './icon.js';

/** @typedef {import('../vendor/preact.js').ComponentType<any>} Component */

const TOAST_MS = 6000;

const opened = createStore(/** @type {{ component: Component, props: object, key: number } | null} */ (null));
const toasted = createStore(/** @type {{ text: string } | null} */ (null));
let dialogsOpened = 0;

/**
 * Shows a component that renders a `Dialog` or an `ActionDialog`, in place of the one that is open.
 * @param {Component} component
 */
export function openDialog(component, props = {}) {
  opened.set({ component, props, key: dialogsOpened++ });
}

export function closeDialog() {
  opened.set(null);
}

/** @param {string} text */
export function toast(text) {
  const shown = { text };
  toasted.set(shown);
  setTimeout(() => toasted.get() === shown && toasted.set(null), TOAST_MS);
}

export function Overlays() {
  const [dialog, message] = [opened.use(), toasted.use()];
  return html`${dialog && html`<${dialog.component} key=${dialog.key} ...${dialog.props} />`}
    <div class="toasts" role="status">${message && html`<div class="toast"><${Icon} name="good" />${message.text}</div>`}</div>`;
}

/**
 * The browser keeps the focus inside, closes it on Escape, and then returns the focus to where it was.
 * @param {{ title: string, wide?: boolean, children: import('../lib/html.js').Children }} props
 */
export function Dialog({ title, wide, children }) {
  const element = useRef(/** @type {HTMLDialogElement | null} */ (null));
  const id = useId();
  useLayoutEffect(() => {
    const dialog = /** @type {HTMLDialogElement} */ (element.current);
    dialog.showModal();
    /** @type {HTMLElement | null} */ (dialog.querySelector('input, select, textarea'))?.focus();
    dialog.addEventListener('close', closeDialog);
    return () => {
      dialog.removeEventListener('close', closeDialog);
      dialog.close();
    };
  }, []);
  return html`<dialog ref=${element} class=${classes(wide && 'wide')} aria-labelledby=${id}>
    <div class="dialog-header">
      <h2 id=${id}>${title}</h2>
      <${Button} kind="quiet" small icon="close" label="Close the dialog" onClick=${closeDialog} />
    </div>
    ${children}
  </dialog>`;
}
