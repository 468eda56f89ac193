// Buttons and form fields. Each field has a visible label, and calls `onChange` with its new value.
import { useEffect, useId, useRef, useState } from '../vendor/preact-hooks.js';
import { classes, html } from '../lib/html.js';
import { Icon } from './icon.js';

/** @typedef {import('../lib/html.js').Children} Children */
/** @typedef {string | { value: string, label: string }} Option */
/** @typedef {{ label: string, hint?: Children, value: string, onChange: (value: string) => void, [attribute: string]: any }} FieldProps */

const TYPING_DELAY_MS = 200;

/** @param {Option} option */
const labelled = (option) => (typeof option === 'string' ? { value: option, label: option } : option);

/**
 * A button, or with `href` a link that looks like one. A button with only an icon needs a `label`.
 * @param {{ kind?: 'primary' | 'danger' | 'quiet', small?: boolean, icon?: import('./icon.js').IconName, label?: string,
 *   href?: string, children?: Children, [attribute: string]: any }} props
 */
export function Button({ kind, small, icon, label, children, ...attributes }) {
  const names = classes('button', kind, small && 'small', !children && 'icon-only');
  const [tag, type] = attributes.href ? ['a'] : ['button', 'button'];
  return html`<${tag} type=${type} class=${names} aria-label=${label} title=${label} ...${attributes}>
    ${icon && html`<${Icon} name=${icon} />`}${children}
  <//>`;
}

/**
 * @param {string} tag
 * @param {FieldProps} props
 * @param {Children} [options]
 */
function useField(tag, { label, hint, onChange, mono, ...attributes }, options) {
  const id = useId();
  const onInput = (/** @type {{ currentTarget: HTMLInputElement }} */ event) => onChange(event.currentTarget.value);
  return html`<div class="field">
    <label for=${id}>${label}</label>
    <${tag} id=${id} class=${classes(mono && 'mono')} aria-describedby=${hint ? `${id}-hint` : undefined} autocomplete="off"
      autocapitalize="off" spellcheck=${false} onInput=${onInput} ...${attributes}>${options}<//>
    ${hint && html`<p class="hint" id=${`${id}-hint`}>${hint}</p>`}
  </div>`;
}

/**
 * Further attributes, such as `type`, `required` and `placeholder`, go to the input element.
 * @param {FieldProps & { suggestions?: string[] }} props
 */
export function TextField({ suggestions, ...props }) {
  const list = useId();
  return html`${useField('input', { ...props, list: suggestions && list })}
    ${suggestions && html`<datalist id=${list}>${suggestions.map((value) => html`<option value=${value} />`)}</datalist>`}`;
}

/** @param {FieldProps} props */
export function TextArea(props) {
  return useField('textarea', { rows: 4, ...props });
}

/** @param {FieldProps & { options: Option[] }} props */
export function Select({ options, ...props }) {
  return useField('select', props, options.map(labelled).map(({ value, label }) => html`<option value=${value}>${label}</option>`));
}

/** @param {{ label: string, checked: boolean, onChange: (checked: boolean) => void, disabled?: boolean }} props */
export function Checkbox({ label, checked, onChange, disabled }) {
  const changed = (/** @type {{ currentTarget: HTMLInputElement }} */ event) => onChange(event.currentTarget.checked);
  return html`<label class="checkbox"><input type="checkbox" checked=${checked} disabled=${disabled} onChange=${changed} />${label}</label>`;
}

/**
 * A choice among a few options that are all in view.
 * @param {{ label: string, options: Option[], value: string, onChange: (value: string) => void }} props
 */
export function Segmented({ label, options, value, onChange }) {
  const button = (/** @type {{ value: string, label: string }} */ option) =>
    html`<button type="button" aria-pressed=${option.value === value} onClick=${() => onChange(option.value)}>${option.label}</button>`;
  return html`<div class="segmented" role="group" aria-label=${label}>${options.map(labelled).map(button)}</div>`;
}

/**
 * A filter that reports its text when typing pauses. The key `/` puts the focus into the first one of a screen.
 * @param {{ label: string, value: string, onChange: (value: string) => void }} props
 */
export function SearchField({ label, value, onChange }) {
  const [typed, setTyped] = useState(/** @type {string | null} */ (null));
  const report = useRef(onChange);
  report.current = onChange;
  useEffect(() => {
    if (typed === null) return undefined;
    const timer = setTimeout(() => {
      report.current(typed);
      setTyped((latest) => (latest === typed ? null : latest));
    }, TYPING_DELAY_MS);
    return () => clearTimeout(timer);
  }, [typed]);
  return html`<div class="search">
    <${Icon} name="search" />
    <input type="search" aria-label=${label} placeholder=${label} value=${typed ?? value} spellcheck=${false} autocomplete="off"
      onInput=${(/** @type {{ currentTarget: HTMLInputElement }} */ event) => setTyped(event.currentTarget.value)} />
  </div>`;
}

/**
 * The state of a form. `field('name')` gives the props `value` and `onChange` of that field.
 * @template {Record<string, any>} T
 * @param {T} initial
 */
export function useForm(initial) {
  const [values, setValues] = useState(initial);
  const set = (/** @type {Partial<T>} */ changes) => setValues((last) => ({ ...last, ...changes }));
  const field = (/** @type {keyof T} */ key) => ({
    value: values[key],
    onChange: (/** @type {any} */ value) => setValues((last) => ({ ...last, [key]: value })),
  });
  return { values, set, field };
}
