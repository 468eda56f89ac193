// The dialog behind Ctrl+K. It finds screens, topics, groups and subjects by name, and lists the keyboard shortcuts.
import { Dialog, Icon, Text, closeDialog, html, navigate, useApi, useState } from '../kit.js';
import { SCREENS } from '../screens/index.js';

/** @typedef {{ icon: string, label: string, hint: import('../lib/html.js').Children, screen: string, name?: string }} Entry */

const MATCHES_MAX = 6;

export function Palette() {
  const [filter, setFilter] = useState('');
  const [position, setPosition] = useState(0);
  const args = { filter, limit: MATCHES_MAX };
  const topics = useApi(filter ? 'topics' : null, args, { every: 0 });
  const groups = useApi(filter ? 'groups' : null, args, { every: 0 });
  const subjects = useApi(filter ? 'schemas' : null, args, { every: 0 });
  /** @type {Entry[]} */
  const entries = [
    ...[...SCREENS].flatMap(([screen, { label, key }]) => (label ? [{ icon: screen, label, hint: html`<kbd>g</kbd> <kbd>${key}</kbd>`, screen }] : [])),
    ...(topics.data?.items ?? []).map((/** @type {{ topic: string }} */ { topic: name }) => ({ icon: 'topics', label: name, hint: 'Topic', screen: 'topic', name })),
    ...(groups.data?.items ?? []).map((/** @type {{ group: string }} */ { group: name }) => ({ icon: 'groups', label: name, hint: 'Group', screen: 'group', name })),
    ...(subjects.data?.items ?? []).map((/** @type {{ subject: string }} */ { subject: name }) => ({ icon: 'schemas', label: name, hint: 'Subject', screen: 'subject', name })),
  ].filter(({ label }) => label.toLowerCase().includes(filter.toLowerCase()));
  const selected = Math.min(position, entries.length - 1);

  const go = (/** @type {Entry} */ { screen, name }) => {
    closeDialog();
    navigate(screen, { name });
  };
  const onKeyDown = (/** @type {KeyboardEvent} */ event) => {
    if (!entries.length) return;
    if (event.key === 'Enter') go(entries[selected]);
    else if (event.key === 'ArrowDown') setPosition((selected + 1) % entries.length);
    else if (event.key === 'ArrowUp') setPosition((selected + entries.length - 1) % entries.length);
    else return;
    event.preventDefault();
  };
  const onInput = (/** @type {{ currentTarget: HTMLInputElement }} */ event) => {
    setFilter(event.currentTarget.value);
    setPosition(0);
  };
  return html`<${Dialog} title="Go to">
    <div class="dialog-body stack palette">
      <input role="combobox" aria-label="Screen, topic, group or subject" placeholder="Screen, topic, group or subject" aria-expanded=${entries.length > 0}
        aria-controls="palette-entries" aria-activedescendant=${entries.length ? `palette-${selected}` : undefined}
        autocomplete="off" spellcheck=${false} value=${filter} onInput=${onInput} onKeyDown=${onKeyDown} />
      <ul id="palette-entries" role="listbox" aria-label="Matches" hidden=${!entries.length}>
        ${entries.map((entry, index) => html`<li id=${`palette-${index}`} role="option" aria-selected=${index === selected} onClick=${() => go(entry)}>
          <${Icon} name=${entry.icon} /><${Text} value=${entry.label} max=${100} /><span class="hint">${entry.hint}</span>
        </li>`)}
      </ul>
      ${!entries.length && html`<p class="muted" role="status">${topics.loading || groups.loading || subjects.loading ? 'Searching…' : 'Nothing has this name.'}</p>`}
      <p class="hint"><kbd>↑</kbd> <kbd>↓</kbd> choose · <kbd>Enter</kbd> opens · <kbd>Esc</kbd> closes · <kbd>/</kbd> filters the list of a screen</p>
    </div>
  <//>`;
}
