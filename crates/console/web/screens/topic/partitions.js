// The tab with a topic's partitions: leaders, replicas with their state, offsets and sizes.
import { Badge, Card, PagedTable, classes, formatBytes, formatInteger, html, plural } from '../../kit.js';

/** @typedef {{ broker: number, in_sync: boolean, offline: boolean, lag: string | null }} Replica */
/**
 * @typedef {{ partition: number, leader: number | null, leader_epoch: number, replicas: Replica[], start_offset: string | null,
 *   high_watermark: string | null, records: string | null, size_bytes: string | null }} Partition
 */

/** @param {{ replica: Replica, isLeader: boolean }} props */
function ReplicaChip({ replica: { broker, in_sync: isInSync, offline, lag }, isLeader }) {
  const trouble = offline ? 'offline' : isInSync ? null : lag === null ? 'not in the ISR' : `${plural(lag, 'offset')} behind`;
  return html`<span class=${classes('replica', offline ? 'bad' : trouble ? 'warn' : isLeader && 'info')}
    title=${`Broker ${broker}: ${trouble ?? (isLeader ? 'leader' : 'in sync')}`}>${broker}${trouble && `: ${trouble}`}</span>`;
}

/** @type {import('../../components/table.js').Column<Partition>[]} */
const COLUMNS = [
  { key: 'partition', label: 'Partition', sort: true, cell: (row) => html`<b>${row.partition}</b>` },
  {
    key: 'leader',
    label: 'Leader',
    sort: true,
    optional: true,
    cell: (row) => (row.leader === null ? html`<${Badge} dot tone="bad">None<//>` : html`Broker ${row.leader} <span class="hint">epoch ${row.leader_epoch}</span>`),
  },
  {
    key: 'replicas',
    label: 'Replicas',
    sort: true,
    cell: (row) => html`<div class="replicas">${row.replicas.map((replica) => html`<${ReplicaChip} replica=${replica} isLeader=${replica.broker === row.leader} />`)}</div>`,
  },
  { key: 'start_offset', label: 'Start offset', numeric: true, optional: true, cell: (row) => formatInteger(row.start_offset) },
  { key: 'high_watermark', label: 'High watermark', numeric: true, optional: true, cell: (row) => formatInteger(row.high_watermark) },
  { key: 'records', label: 'Records', sort: true, numeric: true, cell: (row) => formatInteger(row.records) },
  { key: 'size_bytes', label: 'Size', sort: true, numeric: true, cell: (row) => formatBytes(row.size_bytes) },
];

/** @param {{ topic: string }} props */
export function Partitions({ topic }) {
  return html`<${Card} flush>
    <${PagedTable} label="Partitions" path="topic/partitions" args=${{ topic }} columns=${COLUMNS} sort="partition" filter=${false} quiet
      rowKey=${(/** @type {Partition} */ row) => row.partition} />
  <//>`;
}
