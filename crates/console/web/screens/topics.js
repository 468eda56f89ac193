// The list of topics, with their size, traffic, retention and lag.
import {
  ActionButton, Card, Checkbox, Empty, MISSING, PageHeader, PagedTable, TopicLink, formatByteRate, formatBytes, formatInteger,
  formatSeconds, html, plural, setParams, useRoute,
} from '../kit.js';
import { CreateTopic } from './topic/actions.js';
import { TopicBadges, retentionOf } from './topic/facts.js';

/** @typedef {import('./topic/facts.js').Topic} Topic */

/** An idle topic's zero stands back, so that the busy topics stand out. */
const rate = (/** @type {number | undefined} */ bytes) => html`<span class=${bytes ? undefined : 'muted'}>${formatByteRate(bytes)}</span>`;

/** @type {import('../components/table.js').Column<Topic>[]} */
const COLUMNS = [
  { key: 'topic', label: 'Topic', sort: true, cell: (row) => html`<div class="row topic-name"><${TopicLink} name=${row.topic} /><${TopicBadges} topic=${row} /></div>` },
  {
    key: 'partitions',
    label: 'Partitions',
    sort: true,
    numeric: true,
    optional: true,
    cell: (row) => html`${formatInteger(row.partitions)} <span class="muted" title=${plural(row.replication_factor, 'replica')}>× ${row.replication_factor}</span>`,
  },
  { key: 'records', label: 'Records', sort: true, numeric: true, optional: true, cell: (row) => formatInteger(row.records) },
  { key: 'size_bytes', label: 'Size', sort: true, numeric: true, optional: true, cell: (row) => formatBytes(row.size_bytes) },
  { key: 'bytes_in', label: 'Produced', sort: true, numeric: true, cell: (row) => rate(row.rates?.bytes_in) },
  { key: 'bytes_out', label: 'Consumed', sort: true, numeric: true, optional: true, cell: (row) => rate(row.rates?.bytes_out) },
  { key: 'retention', label: 'Retention', numeric: true, optional: true, cell: retentionOf },
  { key: 'groups', label: 'Groups', sort: true, numeric: true, optional: true, cell: (row) => row.groups || MISSING },
  {
    key: 'lag_seconds',
    label: 'Behind by',
    sort: true,
    numeric: true,
    cell: (row) => html`<span title=${row.lag && `The highest lag of a group is ${plural(row.lag, 'record')}.`}>${formatSeconds(row.lag_seconds)}</span>`,
  },
];

export default function Topics() {
  const internal = useRoute().params.internal === 'true';
  const toolbar = html`<${Checkbox} label="Internal topics" checked=${internal}
    onChange=${(/** @type {boolean} */ on) => setParams({ internal: on || null, page: null })} />`;
  const empty = html`<${Empty} icon="topics" title="No topics">Create the first one. Topics on which you lack Describe are not listed.<//>`;
  return html`<${PageHeader} title="Topics"><${ActionButton} kind="primary" icon="plus" dialog=${CreateTopic}>Create topic<//><//>
    <${Card} flush>
      <${PagedTable} label="Topics" path="topics" args=${{ internal: internal || null }} columns=${COLUMNS} sort="topic"
        rowKey=${(/** @type {Topic} */ row) => row.topic} toolbar=${toolbar} empty=${empty} />
    <//>`;
}
