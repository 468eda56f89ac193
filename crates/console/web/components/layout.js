// The parts of a screen: its header, tabs, cards, tiles with one number, and lists of facts.
import { useEffect } from '../vendor/preact-hooks.js';
import { session } from '../lib/api.js';
import { classes, html, visible } from '../lib/html.js';
import { href, useRoute } from '../lib/route.js';
import { Icon } from './icon.js';
import { Text } from './text.js';

/** @typedef {import('../lib/html.js').Children} Children */
/** @typedef {import('./text.js').Tone} Tone */

/**
 * Sets the title of the browser's tab, which names the cluster too.
 * @param {string} title
 */
export function setTitle(title) {
  document.title = visible([title, session.get()?.cluster_name ?? session.get()?.cluster_id, 'Ottla'].filter(Boolean).join(' · '));
}

/**
 * The heading of a screen, and the title of the browser's tab. The children are the screen's actions.
 * @param {{ title: string, parent?: { label: string, screen: string }, badges?: Children, subtitle?: Children, children?: Children }} props
 */
export function PageHeader({ title, parent, badges, subtitle, children }) {
  useEffect(() => setTitle(title), [title]);
  return html`<div class="page-header">
    <div class="page-title">
      ${parent && html`<a class="parent" href=${href(parent.screen)}><${Icon} name="left" />${parent.label}</a>`}
      <div class="row"><h1><${Text} value=${title} max=${300} /></h1>${badges}</div>
      ${subtitle && html`<p class="muted">${subtitle}</p>`}
    </div>
    ${children && html`<div class="row">${children}</div>`}
  </div>`;
}

/**
 * Links to the tabs of a screen, and the content of the one that the parameter `tab` names. A change of tab drops all
 * parameters but those in `keep`.
 * @param {{ tabs: { id: string, label: string, count?: Children, render: () => Children }[], keep?: string[] }} props
 */
export function Tabs({ tabs, keep = ['name'] }) {
  const { screen, params } = useRoute();
  const current = tabs.find((tab) => tab.id === params.tab) ?? tabs[0];
  const kept = Object.fromEntries(keep.map((key) => [key, params[key]]));
  return html`<nav class="tabs" aria-label="Tabs">
      ${tabs.map((tab) => html`<a href=${href(screen, { ...kept, tab: tab === tabs[0] ? null : tab.id })}
        aria-current=${tab === current ? 'page' : undefined}>
        ${tab.label}${tab.count != null && html`<span class="count">${tab.count}</span>`}
      </a>`)}
    </nav>
    <div class="stack" key=${current.id}>${current.render()}</div>`;
}

/**
 * With `flush` the content reaches the card's edges, as a table needs.
 * @param {{ title?: string, subtitle?: Children, actions?: Children, flush?: boolean, children: Children }} props
 */
export function Card({ title, subtitle, actions, flush, children }) {
  return html`<section class="card">
    ${(title || actions) && html`<div class="card-header">
      <div>${title && html`<h2>${title}</h2>`}${subtitle && html`<p class="hint">${subtitle}</p>`}</div>
      ${actions && html`<div class="row">${actions}</div>`}
    </div>`}
    ${flush ? children : html`<div class="card-body stack">${children}</div>`}
  </section>`;
}

/**
 * A tile with one number. Put tiles into `<div class="stats">`.
 * @param {{ label: string, value: Children, hint?: Children, tone?: Tone, href?: string, children?: Children }} props
 */
export function Stat({ label, value, hint, tone, href: target, children }) {
  return html`<${target ? 'a' : 'div'} class=${classes('stat', tone)} href=${target}>
    <span class="stat-label">${label}</span>
    <span class="stat-value">${value}</span>
    ${hint && html`<span class="hint">${hint}</span>`}${children}
  <//>`;
}

/**
 * Labels with their values. Items that are false are left out.
 * @param {{ items: ([string, Children] | false | null | undefined)[] }} props
 */
export function Facts({ items }) {
  return html`<dl class="facts">${items.map((item) => item && html`<div><dt>${item[0]}</dt><dd>${item[1]}</dd></div>`)}</dl>`;
}

/**
 * A bar for a fraction from 0 to 1, such as progress or the use of a disk.
 * @param {{ label: string, value: number, tone?: Tone }} props
 */
export function Meter({ label, value, tone }) {
  const percent = Math.min(100, Math.max(0, value * 100 || 0));
  return html`<span class=${classes('meter', tone)} role="progressbar" aria-label=${label} aria-valuenow=${Math.round(percent)}>
    <span style=${{ width: `${percent}%` }} />
  </span>`;
}
