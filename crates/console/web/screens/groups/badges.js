// How a group's state and its lag in seconds look, in the list and on the group's own screen.
import { Badge, Icon, formatSeconds, html } from '../../kit.js';

/**
 * @typedef {object} Group
 * @property {string} group
 * @property {'classic' | 'consumer' | 'share' | 'streams' | null} kind
 * @property {string} state
 * @property {number} coordinator
 * @property {number | null} members
 * @property {number} topics
 * @property {number} topics_unassigned
 * @property {string | null} lag
 * @property {number | null} lag_seconds
 * @property {'falling' | 'rising' | 'steady' | null} trend
 * @property {(number | null)[]} sparkline
 */

/** @param {{ state: string }} props */
export function StateBadge({ state }) {
  const tone = state === 'Stable' ? 'good' : state === 'Empty' ? undefined : 'warn';
  return html`<${Badge} dot tone=${tone}>${state || 'Unknown'}<//>`;
}

/**
 * Only a group with members is expected to keep up, so the lag of an empty one is no warning.
 * @param {Group} group
 * @returns {import('../../components/text.js').Tone | undefined}
 */
export function toneOf({ trend, members }) {
  return trend === 'falling' ? 'good' : trend === 'rising' && members ? 'warn' : undefined;
}

/** @param {{ group: Group }} props */
export function LagInSeconds({ group }) {
  const arrow = group.trend === 'rising' ? 'arrow-up' : group.trend === 'falling' ? 'arrow-down' : null;
  return html`<span class="lag-seconds">
    ${formatSeconds(group.lag_seconds)}
    <span class=${`trend toned ${toneOf(group) ?? 'muted'}`} title=${arrow && `The lag is ${group.trend}`}>
      ${arrow && html`<${Icon} name=${arrow} /><span class="visually-hidden">${group.trend}</span>`}
    </span>
  </span>`;
}
