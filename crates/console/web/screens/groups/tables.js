// The tabs of one group: its offsets, its members, and the timeline of its rebalances.
import {
  ActionButton, Badge, Card, Empty, PagedTable, Text, Time, TopicLink, formatDuration, formatInteger, formatSeconds, formatTime, href, html, plural,
} from '../../kit.js';
import { DeleteOffsets, Reset } from './actions.js';

/** @typedef {{ id: string, client_id: string, host: string }} MemberName */
/**
 * @typedef {{ topic: string, partition: number, committed: string | null, end: string | null, lag: string | null,
 *   lag_seconds: number | null, is_out_of_range: boolean, is_unassigned: boolean, members: MemberName[] }} Offset
 * @typedef {MemberName & { partitions: number, assignment: Record<string, number[]> }} Member
 * @typedef {{ kind: string, text: string, member: { id: string } | null }} Cause
 * @typedef {{ started_ms: number, duration_ms: number, epoch: number | null, members: number | null, partitions_moved: number | null,
 *   causes: Cause[], causes_omitted: number }} Rebalance
 */

const TOPICS_SHOWN_MAX = 20;
/** These causes mean that a member has failed. The others are routine. */
const FAILURES = ['member_fenced', 'rebalance_timeout', 'session_timeout'];

/**
 * Writes sorted numbers with ranges, as in 0–3, 7.
 * @param {number[]} numbers
 */
function ranges(numbers) {
  const starts = numbers.filter((number, index) => numbers[index - 1] !== number - 1);
  const ends = numbers.filter((number, index) => numbers[index + 1] !== number + 1);
  return starts.map((start, index) => (start === ends[index] ? start : `${start}–${ends[index]}`)).join(', ');
}

/** @param {Offset} row */
function committedOf({ topic, partition, committed, is_out_of_range: isOutOfRange }) {
  if (committed === null) return html`<span class="muted" title="The lag leaves this partition out until the group commits.">None yet</span>`;
  if (isOutOfRange) return html`<${Badge} tone="warn" title="The consumer will apply its auto.offset.reset.">Out of range<//> ${formatInteger(committed)}`;
  const records = href('topic', { name: topic, tab: 'records', partition, order: 'oldest', offset: committed });
  return html`<a href=${records} title="Show the records from here">${formatInteger(committed)}</a>`;
}

/** @param {{ group: string, topics: string[] }} props */
export function Offsets({ group, topics }) {
  /** @type {import('../../components/table.js').Column<Offset>[]} */
  const columns = [
    { key: 'topic', label: 'Topic', sort: true, cell: (row) =>
      html`<${TopicLink} name=${row.topic} /> ${row.is_unassigned && html`<${Badge} title="No member reads this topic.">Not assigned<//>`}` },
    { key: 'partition', label: 'Partition', sort: true, numeric: true },
    { key: 'committed', label: 'Committed', sort: true, numeric: true, optional: true, cell: committedOf },
    { key: 'end', label: 'End', sort: true, numeric: true, optional: true, cell: (row) => formatInteger(row.end) },
    { key: 'lag', label: 'Lag', sort: true, numeric: true, cell: (row) => formatInteger(row.lag) },
    { key: 'lag_seconds', label: 'Behind by', sort: true, numeric: true, cell: (row) => formatSeconds(row.lag_seconds) },
    { key: 'members', label: 'Assigned to', optional: true, cell: ({ members }) =>
      html`<${Text} value=${members.length ? members.map((member) => member.client_id || member.id).join(', ') : null} max=${120} />` },
    { key: 'actions', label: 'Actions', actions: true, optional: true, cell: ({ topic, partition, is_unassigned: isUnassigned }) => (isUnassigned
      ? html`<${ActionButton} small kind="quiet" icon="trash" label=${`Delete the offsets in ${topic}`} dialog=${DeleteOffsets} needs=${['Delete', 'group', group]} props=${{ group, topic }} />`
      : html`<${ActionButton} small kind="quiet" icon="edit" label=${`Reset ${topic}/${partition}`} dialog=${Reset} needs=${['Read', 'group', group]} props=${{ group, topics, topic, partition }} />`) },
  ];
  return html`<${Card} flush>
    <${PagedTable} quiet label="Offsets" path="group/offsets" args=${{ group }} columns=${columns} sort="topic" pageSize=${25}
      rowKey=${(/** @type {Offset} */ row) => `${row.topic}/${row.partition}`}
      empty=${html`<${Empty} icon="groups" title="No offsets">The group has no offset in a topic that you may describe.<//>`} />
  <//>`;
}

/** @param {Member} member */
function assignmentOf({ assignment }) {
  const topics = Object.entries(assignment);
  if (!topics.length) return html`<span class="muted">Nothing</span>`;
  return html`${topics.slice(0, TOPICS_SHOWN_MAX).map(([topic, partitions]) =>
    html`<div><${TopicLink} name=${topic} /> <span class="muted"><${Text} value=${ranges(partitions)} max=${300} /></span></div>`)}
    ${topics.length > TOPICS_SHOWN_MAX && html`<div class="muted">and ${plural(topics.length - TOPICS_SHOWN_MAX, 'more topic')}</div>`}`;
}

/** @type {import('../../components/table.js').Column<Member>[]} */
const MEMBER_COLUMNS = [
  { key: 'client_id', label: 'Client', sort: true, cell: (row) =>
    html`<${Text} value=${row.client_id} max=${200} /><div class="hint optional"><${Text} mono value=${row.id} max=${200} /></div>` },
  { key: 'host', label: 'Host', sort: true, optional: true },
  { key: 'partitions', label: 'Partitions', sort: true, numeric: true, optional: true },
  { key: 'assignment', label: 'Assignment', cell: assignmentOf },
];

/** @param {{ group: string }} props */
export function Members({ group }) {
  return html`<${Card} flush>
    <${PagedTable} label="Members" path="group/members" args=${{ group }} columns=${MEMBER_COLUMNS} sort="client_id" rowKey=${(/** @type {Member} */ row) => row.id}
      empty=${html`<${Empty} icon="user" title="No members">Nobody consumes in this group now, so its offsets can be reset.<//>`} />
  <//>`;
}

/** @param {Rebalance} rebalance */
function timeOf({ started_ms: startedMs, epoch, causes }) {
  const tone = epoch === null ? 'warn' : causes.some(({ kind }) => FAILURES.includes(kind)) ? 'bad' : 'info';
  return html`<div class=${`timeline-point ${tone}`}><${Time} ago value=${startedMs} /><div class="hint nowrap optional">${formatTime(startedMs)}</div></div>`;
}

/** @param {Rebalance} rebalance */
function causesOf({ causes, causes_omitted: omitted }) {
  return html`<ul class="causes">
    ${causes.map(({ kind, text, member }) => html`<li class=${FAILURES.includes(kind) ? 'toned bad' : undefined} title=${member && `Member ${member.id}`}><${Text} value=${text} /></li>`)}
    ${omitted > 0 && html`<li class="muted">and ${plural(omitted, 'more cause')}</li>`}
  </ul>`;
}

/** @type {import('../../components/table.js').Column<Rebalance>[]} */
const REBALANCE_COLUMNS = [
  { key: 'age', label: 'When', sort: true, cell: timeOf },
  { key: 'causes', label: 'Causes', cell: causesOf },
  { key: 'duration_ms', label: 'Took', sort: true, numeric: true, cell: (row) =>
    html`${formatDuration(row.duration_ms)}${row.epoch === null && html`<div><${Badge} dot tone="warn">Under way<//></div>`}` },
  { key: 'partitions_moved', label: 'Partitions moved', numeric: true, optional: true },
  { key: 'members', label: 'Members after', numeric: true, optional: true },
  { key: 'epoch', label: 'Epoch', numeric: true, optional: true },
];

/** @param {{ group: string, coordinator: number, sinceMs: number | null }} props */
export function Rebalances({ group, coordinator, sinceMs }) {
  return html`<${Card} flush>
      <div class="timeline">
        <${PagedTable} label="Rebalances" path="group/rebalances" args=${{ group }} columns=${REBALANCE_COLUMNS} sort="age" pageSize=${25}
          empty=${html`<${Empty} icon="clock" title="No rebalances are recorded" />`} />
      </div>
    <//>
    ${sinceMs !== null && html`<p class="hint">Broker ${coordinator} became the coordinator at ${formatTime(sinceMs)}. It keeps the recent rebalances in memory, and knows of none before that.</p>`}`;
}
