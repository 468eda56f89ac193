// The cluster links, each with its state, its recovery point and its problems, and their topics. Only commands change a link.
import {
  Badge, Card, Command, Empty, Facts, Loaded, MISSING, Notice, PageHeader, PagedTable, Sentence, Stat, Text, TopicLink, formatDuration,
  formatInteger, html, useApi,
} from '../kit.js';

/**
 * @typedef {{ name: string, phase: string, is_paused: boolean, source_cluster_id: string | null, is_atomic: boolean,
 *   coordinator: number | null, is_measured: boolean, recovery_point_age_ms: string | null, lag_records: string | null,
 *   time_left_ms: string | null, topics_by_state: Record<string, number>, held_groups: number, open_groups: number, problems: string[] }} Link
 * @typedef {{ topic: string, link: string, state: string, stop_reason: string | null, partitions: number, lag_records: string | null,
 *   is_in_recovery_point: boolean | null }} LinkedTopic
 */

/** Health reports a mirroring link whose recovery point is older. */
const POINT_AGE_MS_MAX = 60_000;

/**
 * The states of links and of their topics.
 * @type {Record<string, [import('../components/text.js').Tone, string]>}
 */
const STATES = {
  'mirroring': ['good', 'Mirroring'],
  'paused': ['warn', 'Paused'],
  'failing-over': ['warn', 'Failing over'],
  'starting-drill': ['warn', 'Starting a drill'],
  'drill': ['warn', 'In a drill'],
  'stopping-drill': ['warn', 'Stopping a drill'],
  'promoted': ['info', 'Promoted'],
  'demoted': ['warn', 'Demoted'],
  'copying': ['info', 'Copying'],
  'mirror': ['good', 'Mirror'],
  'stopped': ['bad', 'Stopped'],
  'truncating': ['warn', 'Truncating'],
};

/** @param {string} state */
const stateBadge = (state) => html`<${Badge} dot tone=${STATES[state][0]}>${STATES[state][1]}<//>`;

/** @param {string} text */
const paragraph = (text) => html`<p><${Sentence} text=${text} /></p>`;

/** @type {import('../components/table.js').Column<LinkedTopic>[]} */
const COLUMNS = [
  { key: 'topic', label: 'Topic', sort: true, cell: (row) => html`<${TopicLink} name=${row.topic} />` },
  { key: 'link', label: 'Link', sort: true, optional: true, cell: (row) => html`<${Text} value=${row.link} />` },
  { key: 'state', label: 'State', sort: true, cell: (row) => stateBadge(row.state) },
  { key: 'is_in_recovery_point', label: 'In the recovery point', optional: true, cell: ({ is_in_recovery_point: isIn }) =>
    (isIn === null ? MISSING : isIn ? 'Yes' : 'No') },
  { key: 'partitions', label: 'Partitions', sort: true, numeric: true, optional: true, cell: (row) => formatInteger(row.partitions) },
  { key: 'lag_records', label: 'Lag', sort: true, numeric: true, cell: (row) => formatInteger(row.lag_records) },
];

/** @param {LinkedTopic} row */
function stopOf({ topic, link, stop_reason: reason }) {
  return reason !== null && html`<div class="stack">${paragraph(reason)}<${Command} text=${`ottla link repair ${link} ${topic} --dry-run`} /></div>`;
}

/** @param {{ link: Link }} props */
function LinkCard({ link }) {
  const state = link.phase === 'mirroring' && link.is_paused ? 'paused' : link.phase;
  const isBehind = state === 'mirroring' && Number(link.recovery_point_age_ms) > POINT_AGE_MS_MAX;
  const counts = Object.entries(link.topics_by_state);
  const topics = counts.reduce((sum, [, count]) => sum + count, 0);
  return html`<${Card} title=${link.name} actions=${stateBadge(state)}>
    ${!link.is_measured && html`<${Notice} tone="warn">The link's coordinator has not responded, so the recovery point and the lag are unknown.<//>`}
    ${link.problems.length > 0 && html`<${Notice} tone="warn">${link.problems.map(paragraph)}<//>`}
    <div class="stats">
      <${Stat} label="Age of the recovery point" value=${formatDuration(link.recovery_point_age_ms)} tone=${isBehind ? 'warn' : undefined} />
      <${Stat} label="Lag" value=${formatInteger(link.lag_records)} hint="Records that the mirrors lack" />
      <${Stat} label="Time left" value=${formatDuration(link.time_left_ms)} hint="Until the lag is gone, if it falls" />
      <${Stat} label="Topics" value=${formatInteger(topics)} tone=${link.topics_by_state.stopped ? 'bad' : undefined}
        hint=${counts.map(([name, count]) => `${STATES[name][1]}: ${formatInteger(count)}`).join(', ')} />
      <${Stat} label="Held groups" value=${formatInteger(link.held_groups)} hint=${`Open to consumers: ${formatInteger(link.open_groups)}`} />
    </div>
    <${Facts} items=${[
      ['Source cluster', html`<${Text} mono value=${link.source_cluster_id} />`],
      ['Coordinator', link.coordinator === null ? MISSING : `Broker ${link.coordinator}`],
      link.source_cluster_id !== null && ['A failover', link.is_atomic ? 'Keeps transactions whole' : 'May tear transactions'],
    ]} />
  <//>`;
}

/** @param {{ items: Link[] }} page */
function content({ items }) {
  if (items.length === 0) {
    return html`<${Card}><${Empty} icon="links" title="No links">
      <p>A link mirrors the topics and group offsets of another cluster, for a migration or as a standby.</p>
      <${Command} text="ottla link check NAME" />
    <//><//>`;
  }
  const empty = html`<${Empty} icon="topics" title="No topics">Topics on which you lack Describe are not listed.<//>`;
  return html`${items.map((link) => html`<${LinkCard} key=${link.name} link=${link} />`)}
    <${Card} title="Topics" flush>
      <${PagedTable} label="Topics" path="links/topics" columns=${COLUMNS} sort="state" rowKey=${(/** @type {LinkedTopic} */ row) => row.topic}
        detail=${stopOf} empty=${empty} />
    <//>`;
}

export default function Links() {
  const resource = useApi('links');
  return html`<${PageHeader} title="Links" /><${Loaded} resource=${resource}>${content}<//>`;
}
