// The transactions that hold readers back, with their abort, and all transactional ids.
import {
  ActionButton, ActionDialog, Badge, Card, Empty, Notice, PagedTable, Text, TopicLink, formatDuration, formatInteger, href, html, plural,
} from '../../kit.js';

/**
 * @typedef {object} OpenTransaction
 * @property {string} topic
 * @property {number} partition
 * @property {string} start_offset
 * @property {string | null} records_held_back
 * @property {string} producer_id
 * @property {number} silent_seconds
 * @property {'in_progress' | 'no_owner' | 'unknown'} state
 * @property {string | null} transactional_id
 * @property {number | null} age_ms
 * @property {number | null} timeout_ms
 */
/**
 * @typedef {object} Transaction
 * @property {string} transactional_id
 * @property {string} state
 * @property {string} producer_id
 * @property {number} producer_epoch
 * @property {number | null} age_ms
 * @property {number} timeout_ms
 * @property {string[]} partitions
 * @property {number} partition_count
 */

const PARTITIONS_SHOWN = 3;

/** @type {Record<string, import('../../components/text.js').Tone>} */
const TONES = { Ongoing: 'info', PrepareCommit: 'info', PrepareAbort: 'warn', CompleteCommit: 'good', CompleteAbort: 'warn' };

/** @param {{ open: OpenTransaction }} props */
function Abort({ open: { topic, partition, start_offset } }) {
  return html`<${ActionDialog} title="Abort the transaction" verb="Abort" danger confirm=${topic} path="transactions/abort"
    body=${{ topic, partition, start_offset }} />`;
}

/** @param {{ open: OpenTransaction }} props */
function Owner({ open }) {
  const hint = (/** @type {string} */ text) => html`<div class="hint">producer ${open.producer_id}${text}</div>`;
  if (open.state === 'in_progress') return html`<${Text} value=${open.transactional_id} max=${80} />${hint('')}`;
  if (open.state === 'unknown') return html`<${Badge}>unknown<//>${hint('; a coordinator does not respond')}`;
  return html`<${Badge} tone="bad" dot>no owner<//>${hint('; it hangs, unless your ACLs hide its transactional id')}`;
}

/** @param {{ open: OpenTransaction }} props */
function Age({ open: { age_ms: age, timeout_ms: timeout, silent_seconds: silent } }) {
  if (age == null || timeout == null) return html`<span class="muted">silent for ${formatDuration(silent * 1000)}</span>`;
  return html`${formatDuration(age)}<div class="hint">${age < timeout ? `times out in ${formatDuration(timeout - age)}` : 'has timed out'}</div>`;
}

/** @type {import('../../components/table.js').Column<OpenTransaction>[]} */
const OPEN_COLUMNS = [
  { key: 'topic', label: 'Partition', sort: true, cell: (open) =>
    html`<${TopicLink} name=${open.topic} />/${open.partition}<div class="hint">from offset ${formatInteger(open.start_offset)}</div>` },
  { key: 'transactional_id', label: 'Transaction', sort: true, optional: true, cell: (open) => html`<${Owner} open=${open} />` },
  { key: 'age_ms', label: 'Open for', sort: true, numeric: true, optional: true, cell: (open) => html`<${Age} open=${open} />` },
  { key: 'records_held_back', label: 'Records held', sort: true, numeric: true, cell: (open) => formatInteger(open.records_held_back) },
  { key: 'actions', label: 'Actions', actions: true, cell: (open) => html`<${ActionButton} small dialog=${Abort} needs=${['Alter', 'cluster']} props=${{ open }}>Abort<//>` },
];

/** @type {import('../../components/table.js').Column<Transaction>[]} */
const COLUMNS = [
  { key: 'transactional_id', label: 'Transactional id', sort: true, cell: (row) => html`<${Text} value=${row.transactional_id} max=${80} />` },
  { key: 'state', label: 'State', sort: true, cell: (row) => html`<${Badge} dot tone=${TONES[row.state]}>${row.state}<//>` },
  { key: 'partitions', label: 'Partitions', optional: true, cell: ({ partitions, partition_count: count }) =>
    html`<${Text} value=${partitions.slice(0, PARTITIONS_SHOWN).join(', ') || null} />${count > PARTITIONS_SHOWN && ` and ${count - PARTITIONS_SHOWN} more`}` },
  { key: 'producer_id', label: 'Producer id', sort: true, numeric: true, optional: true },
  { key: 'producer_epoch', label: 'Epoch', numeric: true, optional: true },
  { key: 'age_ms', label: 'Open for', sort: true, numeric: true, optional: true, cell: (row) => formatDuration(row.age_ms) },
  { key: 'timeout_ms', label: 'Timeout', numeric: true, optional: true, cell: (row) => formatDuration(row.timeout_ms) },
];

/**
 * Tells another screen's user that an open transaction hides records. The children say what follows from that.
 * @param {{ offsets: string, children?: import('../../lib/html.js').Children }} props
 */
export function HeldBack({ offsets, children }) {
  if (offsets === '0') return null;
  return html`<${Notice} title=${`${plural(offsets, 'newer offset')} ${offsets === '1' ? 'waits' : 'wait'} behind an open transaction`}>
    ${children} <a href=${href('clients', { tab: 'transactions' })}>Show the open transactions</a>
  <//>`;
}

export function Transactions() {
  return html`<${Card} flush title="Transactions that hold readers back"
      subtitle="A consumer with read_committed stops at the first offset of an open transaction, and gets no record after it.">
      <${PagedTable} id="open" label="Open transactions" path="transactions/open" columns=${OPEN_COLUMNS} sort="-age_ms" pageSize=${10}
        filter=${false} rowKey=${(/** @type {OpenTransaction} */ open) => `${open.topic} ${open.partition} ${open.start_offset}`}
        empty=${html`<${Empty} icon="check" title="No transaction holds readers back" />`} />
    <//>
    <${Card} flush title="Transactional ids">
      <${PagedTable} id="ids" label="Transactional ids" path="transactions" columns=${COLUMNS} sort="-age_ms" pageSize=${20} quiet
        rowKey=${(/** @type {Transaction} */ row) => row.transactional_id}
        empty=${html`<${Empty} icon="clients" title="No transactional ids">They appear when a producer with a transactional.id starts, if your ACLs let you describe it.<//>`} />
    <//>`;
}
