// The one way in which the console writes: a dialog shows the dry run of a request with its `ottla` command, and only then
// offers to run that request.
import { useEffect, useLayoutEffect, useRef, useState } from '../vendor/preact-hooks.js';
import { post, refresh, session } from '../lib/api.js';
import { plural } from '../lib/format.js';
import { html } from '../lib/html.js';
import { useDenied } from '../lib/permissions.js';
import { Dialog, closeDialog, openDialog, toast } from './dialog.js';
import { Button, TextField } from './form.js';
import { ErrorNotice, Loading, Notice } from './states.js';
import { Command, Sentence, Text } from './text.js';

/** @typedef {import('../lib/html.js').Children} Children */
/** @typedef {{ subject: string, before: string | null, after: string | null }} Change */
/** @typedef {{ summary: string, changes: Change[], change_count: number, warnings: string[], command: string, details: any }} Outcome */

const CHANGES_SHOWN_MAX = 200;

/**
 * A button that opens `dialog` with `props`. It is disabled on a read-only console, and if the user lacks the operation
 * that it `needs`, such as `['Delete', 'topic', name]` or `['Alter', 'cluster']`.
 * @param {{ dialog: import('./dialog.js').Component, props?: object, needs?: string[], [ofButton: string]: any }} props
 */
export function ActionButton({ dialog, props, needs: [operation, resource, name] = [], ...button }) {
  const isDenied = useDenied(resource, name)?.includes(operation);
  const obstacle = session.use()?.read_only ? 'This console is read-only.' : isDenied && `This needs ${operation} on the ${resource}.`;
  return html`<${Button} ...${button} ...${obstacle && { disabled: true, title: obstacle }} onClick=${() => openDialog(dialog, props)} />`;
}

/** @param {{ outcome: Outcome }} props */
export function Changes({ outcome: { changes, change_count: count } }) {
  if (!changes.length) return null;
  return html`<div class="table-scroll changes" role="group" aria-label="Changes" tabindex="0">
    <table aria-label="Changes">
      <thead><tr><th scope="col">What</th><th scope="col">Before</th><th scope="col">After</th></tr></thead>
      <tbody>
        ${changes.slice(0, CHANGES_SHOWN_MAX).map(({ subject, before, after }) => html`<tr>
          <td><${Text} value=${subject} /></td>
          <td class="before"><${Text} mono value=${before} max=${500} /></td>
          <td class="after"><${Text} mono value=${after} max=${500} /></td>
        </tr>`)}
        ${count > CHANGES_SHOWN_MAX && html`<tr><td colspan="3" class="muted">and ${plural(count - CHANGES_SHOWN_MAX, 'more change')}</td></tr>`}
      </tbody>
    </table>
  </div>`;
}

/** @param {{ outcome: Outcome, isDone: boolean, details?: (outcome: Outcome) => Children }} props */
function OutcomeView({ outcome, isDone, details }) {
  return html`<div class="outcome stack" role="status">
    <div><p class="eyebrow">${isDone ? 'Done' : 'Dry run: nothing has changed yet'}</p><p class="summary">${outcome.summary}</p></div>
    ${details ? details(outcome) : html`<${Changes} outcome=${outcome} />`}
    ${outcome.warnings.map((warning) => html`<${Notice} tone="warn"><${Sentence} text=${warning} /><//>`)}
    ${outcome.command && html`<div><p class="eyebrow">The same in a terminal</p><${Command} text=${outcome.command} /></div>`}
  </div>`;
}

/**
 * @typedef {object} ActionProps
 * @property {string} title
 * @property {string} verb The label of the button that runs the request.
 * @property {string} path
 * @property {object} body The request. When it changes, the dry run has to be repeated.
 * @property {Children} [children] The form's fields. Without any, the dry run starts at once.
 * @property {string} [invalid] Why the fields make no request. Preview shows this sentence instead of a dry run.
 * @property {boolean} [danger]
 * @property {boolean} [wide]
 * @property {string} [confirm] A name that the user has to type before the request runs.
 * @property {(dryRun: Outcome) => object} [finalBody] The request to run, if it has to name what the dry run has found.
 * @property {(outcome: Outcome) => Children} [details] Replaces the table of changes.
 * @property {(outcome: Outcome) => Children} [after] Keeps the dialog open after the request, with these further buttons.
 * @property {(outcome: Outcome) => void} [onDone]
 */

/** @param {ActionProps} props */
export function ActionDialog({ title, verb, path, body, children, invalid, danger, wide, confirm, finalBody, details, after, onDone }) {
  const request = JSON.stringify([path, body, invalid]);
  const [last, setLast] = useState(/** @type {{ request?: string, outcome?: Outcome, error?: Error, isDone?: boolean }} */ ({}));
  const [isBusy, setBusy] = useState(false);
  const [typed, setTyped] = useState('');
  const result = useRef(/** @type {HTMLElement | null} */ (null));
  const isOpen = useRef(true);
  const { outcome, error, isDone = false } = last.request === request || last.isDone ? last : {};

  /** @param {Outcome} [dryRun] The dry run that the user has seen. Without one, this request is the dry run. */
  const send = async (dryRun) => {
    setBusy(true);
    try {
      if (invalid) throw new Error(invalid);
      /** @type {Outcome} */
      const next = await post(path, dryRun && finalBody ? finalBody(dryRun) : body, { dryRun: !dryRun });
      setLast({ request, outcome: next, isDone: !!dryRun });
      if (!dryRun) return;
      const hasNews = next.warnings.some((warning) => !dryRun.warnings.includes(warning));
      if (!isOpen.current || !(after || hasNews)) toast(`Done: ${next.summary}`);
      if (isOpen.current && !(after || hasNews)) closeDialog();
      onDone?.(next);
    } catch (thrown) {
      setLast({ request, error: /** @type {Error} */ (thrown) });
    } finally {
      setBusy(false);
      // A request that has failed may have done a part of its work.
      if (dryRun) refresh();
    }
  };
  useEffect(() => {
    if (!children) void send();
    return () => {
      isOpen.current = false;
    };
  }, []);
  useLayoutEffect(() => result.current?.scrollIntoView({ block: 'nearest' }), [outcome, error]);

  const isBlocked = isBusy || (!!outcome && confirm !== undefined && typed !== confirm);
  const onSubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    if (!isBlocked && !isDone) void send(outcome);
  };
  // Preview turns into the button that runs the request, so a double click or a held Enter key would skip the dry run.
  const ignoreRepeat = (/** @type {MouseEvent & KeyboardEvent} */ event) => {
    const isRepeat = event.detail > 1 || (event.repeat && ['Enter', ' '].includes(event.key));
    if (isRepeat && outcome) event.preventDefault();
  };
  const submit = outcome || (!children && !error) ? verb : children ? 'Preview' : 'Try again';
  return html`<${Dialog} title=${title} wide=${wide}>
    <form onSubmit=${onSubmit} onKeyDown=${ignoreRepeat} aria-busy=${isBusy}>
      <div class="dialog-body stack">
        ${!isDone && children}
        ${!children && !outcome && !error && html`<${Loading} />`}
        ${(outcome || error) && html`<div class="stack" ref=${result}>
          ${error && html`<${ErrorNotice} error=${error} />`}
          ${outcome && html`<${OutcomeView} outcome=${outcome} isDone=${isDone} details=${details} />`}
          ${outcome && !isDone && confirm !== undefined && html`<${TextField} label=${`Type ${confirm} to confirm`} mono value=${typed} onChange=${setTyped} />`}
        </div>`}
      </div>
      <div class="dialog-footer">
        ${isDone && outcome
          ? html`${after?.(outcome)}<${Button} kind="primary" onClick=${closeDialog}>Close<//>`
          : html`<${Button} onClick=${closeDialog}>Cancel<//>
              <${Button} type="submit" kind=${danger && submit === verb ? 'danger' : 'primary'} aria-disabled=${isBlocked}
                onClick=${ignoreRepeat}>${submit}<//>`}
      </div>
    </form>
  <//>`;
}
