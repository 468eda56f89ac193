// What a screen shows in place of its data or above it: loading, empty, forbidden, failed and incomplete.
import { classes, html } from '../lib/html.js';
import { Icon } from './icon.js';
import { Sentence } from './text.js';

/** @typedef {import('../lib/html.js').Children} Children */
/** @typedef {import('../lib/api.js').ApiError} ApiError */

const PROBLEMS_SHOWN_MAX = 5;

/** @param {{ tone?: import('./text.js').Tone, title?: Children, children?: Children }} props */
export function Notice({ tone = 'info', title, children }) {
  return html`<div class=${classes('notice', tone)} role=${tone === 'bad' ? 'alert' : 'status'}>
    <${Icon} name=${tone} />
    <div>${title && html`<strong>${title}</strong>`}${children && html`<div>${children}</div>`}</div>
  </div>`;
}

/**
 * Says that there is nothing. The children say what to do next.
 * @param {{ icon?: import('./icon.js').IconName, title: string, children?: Children }} props
 */
export function Empty({ icon = 'info', title, children }) {
  return html`<div class="empty">
    <span class="empty-icon"><${Icon} name=${icon} /></span>
    <strong>${title}</strong>
    ${children && html`<div class="empty-body">${children}</div>`}
  </div>`;
}

export function Loading() {
  return html`<div class="loading" role="status" aria-busy="true" aria-label="Loading"><span /><span /><span /></div>`;
}

/** @param {{ error: ApiError }} props */
export function ErrorNotice({ error }) {
  // A message with several reasons has each in a line of its own.
  const [title, ...reasons] = error.message.split(/(?<=:)\n(.*)/s).filter(Boolean);
  return html`<${Notice} tone="bad" title=${html`<${Sentence} text=${reasons.length ? title.slice(0, -1) : title} />`}>
    ${reasons[0]?.split('\n').map((reason) => html`<p class="reason">${reason}</p>`)}
    <${Sentence} text=${error.remedy} />${error.code && html` <code class="error-code">${error.code}</code>`}
  <//>`;
}

/** @param {{ error: ApiError }} props */
export function ErrorState({ error }) {
  const [icon, title] =
    error.status === 403 ? ['lock', 'You are not authorized to see this']
    : error.status === 404 ? ['search', 'Not found']
    : ['warn', 'This could not be loaded'];
  return html`<${Empty} icon=${icon} title=${title}>
    <p><${Sentence} text=${error.message} /></p>
    ${error.remedy && html`<p><${Sentence} text=${error.remedy} /></p>`}
    ${error.code && html`<code class="error-code">${error.code}</code>`}
  <//>`;
}

/**
 * Says why a response is partial, usually because a broker is down.
 * @param {{ problems?: { message: string, remedy?: string | null }[] }} props
 */
export function Problems({ problems }) {
  if (!problems?.length) return null;
  const distinct = (/** @type {(string | null | undefined)[]} */ texts) => [...new Set(texts)].slice(0, PROBLEMS_SHOWN_MAX);
  const texts = [...distinct(problems.map(({ message }) => message)), ...distinct(problems.map(({ remedy }) => remedy))];
  return html`<${Notice} tone="warn" title="Some of this is missing">
    ${texts.map((text) => text && html`<p><${Sentence} text=${text} /></p>`)}
  <//>`;
}

/**
 * Calls its child with the data of `useApi` once that is there, and shows the other states itself. `quiet` leaves out the
 * response's `problems`, for a screen that already shows them.
 * @param {{ resource: import('../lib/api.js').Resource<any>, quiet?: boolean, children: (data: any) => Children }} props
 */
export function Loaded({ resource: { data, error }, quiet, children }) {
  if (data === undefined) return error ? html`<${ErrorState} error=${error} />` : html`<${Loading} />`;
  // The shell itself says when the node does not respond.
  const isStale = error && error.status !== 0;
  return html`${isStale && html`<${Notice} tone="warn" title="This is out of date"><${Sentence} text=${error.message} /><//>`}
    ${!quiet && html`<${Problems} problems=${data.problems} />`}${children(data)}`;
}
