// The brokers as a heat map, the replicas that move between them, their disks, and the metadata quorum.
import {
  ActionButton, ActionDialog, Badge, Card, Empty, Icon, Loaded, Meter, Notice, PageHeader, PagedTable, Sentence, Table, Text, TopicLink,
  formatBytes, formatInteger, html, plural, useApi,
} from '../kit.js';
import { HeatMap } from './brokers/heat-map.js';

/** @typedef {import('./brokers/heat-map.js').Balancing} Balancing */
/** @typedef {{ topic: string, partition: number, old_replicas: number[], new_replicas: number[], reason: string, bytes: string, copied_bytes: string }} Move */
/** @typedef {{ broker: number, path: string, error: string | null, total_bytes: string | null, free_bytes: string | null }} LogDir */
/** @typedef {{ id: number, role: string, state: string, log_end: string | null, lag: string | null }} Voter */
/** @typedef {{ leader: number, epoch: number, voters: Voter[], observers: number[] }} Quorum */

const FREE_SHARE_LOW = 0.1;

/** @type {import('../components/table.js').Column<Move>[]} */
const MOVE_COLUMNS = [
  { key: 'topic', label: 'Topic', sort: true, cell: (row) => html`<${TopicLink} name=${row.topic} />` },
  { key: 'partition', label: 'Partition', numeric: true },
  { key: 'replicas', label: 'Replicas', cell: (row) => html`<span class="replica-move">
      ${row.old_replicas.join(', ')}<${Icon} name="arrow-right" /><span class="visually-hidden">to</span>${row.new_replicas.join(', ')}
    </span>` },
  { key: 'reason', label: 'Reason', sort: true, optional: true, cell: (row) => html`<${Badge} tone="info">${row.reason}<//>` },
  { key: 'progress', label: 'Progress', optional: true, cell: (row) =>
    html`<${Meter} label=${`Progress of ${row.topic}-${row.partition}`} value=${Number(row.copied_bytes) / Number(row.bytes)} />` },
  { key: 'bytes', label: 'Copied', sort: true, numeric: true, cell: (row) => `${formatBytes(row.copied_bytes)} of ${formatBytes(row.bytes)}` },
];

/**
 * A file system may reserve blocks, so the bytes that are not free are not all in use. Only the free ones are shown.
 * @param {LogDir} directory
 */
function FreeSpace({ broker, path, error, total_bytes: total, free_bytes: free }) {
  if (error) return html`<${Badge} dot tone="bad">Offline: ${error}<//>`;
  const share = Number(free) / Number(total);
  return html`<span class="disk-use">
    ${formatBytes(free)}<${Meter} label=${`Free space of ${path} on broker ${broker}`} value=${share} tone=${share < FREE_SHARE_LOW ? 'warn' : 'good'} />
  </span>`;
}

/** @type {import('../components/table.js').Column<LogDir>[]} */
const LOG_DIR_COLUMNS = [
  { key: 'broker', label: 'Broker', sort: true },
  { key: 'path', label: 'Log directory', cell: (row) => html`<${Text} mono value=${row.path} />` },
  { key: 'total_bytes', label: 'Size', numeric: true, optional: true, cell: (row) => formatBytes(row.total_bytes) },
  { key: 'free_bytes', label: 'Free', sort: true, numeric: true, cell: (row) => html`<${FreeSpace} ...${row} />` },
];

/** @type {import('../components/table.js').Column<Voter>[]} */
const VOTER_COLUMNS = [
  { key: 'id', label: 'Voter' },
  { key: 'role', label: 'Role', cell: (row) =>
    html`<${Badge} dot tone=${row.state === 'away' ? 'bad' : row.role === 'leader' ? 'info' : 'good'}>
      ${row.state === 'away' ? 'Away' : row.role === 'leader' ? 'Active controller' : 'Follower'}
    <//>` },
  { key: 'log_end', label: 'Log end offset', numeric: true, optional: true, cell: (row) => formatInteger(row.log_end) },
  { key: 'lag', label: 'Lag', numeric: true, cell: (row) => formatInteger(row.lag) },
];

const Balance = () => html`<${ActionDialog} wide title="Balance the cluster" verb="Balance" path="balancing/start" body=${{}}
  finalBody=${(/** @type {import('../components/action.js').Outcome} */ dryRun) => ({ bytes_max: dryRun.details.bytes_max })} />`;
const StopBalancing = () => html`<${ActionDialog} title="Stop balancing" verb="Stop" path="balancing/cancel" body=${{}} />`;
const Elect = () => html`<${ActionDialog} wide title="Elect preferred leaders" verb="Elect" path="leaders/elect" body=${{}} />`;

/** @param {{ balancing: Balancing | undefined }} props */
function Moves({ balancing }) {
  const left = balancing?.moves_left ? `${plural(balancing.moves_left, 'move')} left, with ${formatBytes(balancing.bytes_left)} to copy` : null;
  return html`${balancing?.blocked.map((reason) => html`<${Notice} tone="warn"><${Sentence} text=${reason} /><//>`)}
    <${Card} flush title="Moves under way" subtitle=${left}>
      <${PagedTable} id="moves" label="Moves" path="reassignments" columns=${MOVE_COLUMNS} pageSize=${10} every=${2000} filter=${false}
        rowKey=${(/** @type {Move} */ row) => `${row.topic}/${row.partition}`}
        empty=${html`<${Empty} icon="check" title="No replica is moving">A new broker gets its share, and a lost one's replicas are rebuilt, by themselves.<//>`} />
    <//>`;
}

function QuorumCard() {
  const quorum = useApi('quorum');
  /** @type {Quorum | undefined} */
  const known = quorum.data;
  const subtitle = known && `Epoch ${known.epoch}${known.observers.length ? `, observed by ${plural(known.observers.length, 'node')}` : ''}`;
  return html`<${Card} flush title="Metadata quorum" subtitle=${subtitle}>
    <${Loaded} resource=${quorum}>
      ${(/** @type {Quorum} */ { voters }) => html`<${Table} id="voters" label="Voters" rows=${voters} columns=${VOTER_COLUMNS} />`}
    <//>
  <//>`;
}

export default function Brokers() {
  /** @type {Balancing | undefined} */
  const balancing = useApi('balancing', {}, { every: 2000 }).data;
  return html`<${PageHeader} title="Brokers">
      <${ActionButton} dialog=${Elect} needs=${['Alter', 'cluster']}>Elect preferred leaders<//>
      ${balancing?.job_runs
        ? html`<${ActionButton} icon="stop" dialog=${StopBalancing} needs=${['Alter', 'cluster']}>Stop balancing<//>`
        : html`<${ActionButton} kind="primary" dialog=${Balance} needs=${['Alter', 'cluster']}>Balance<//>`}
    <//>
    <${HeatMap} balancing=${balancing} />
    <${Moves} balancing=${balancing} />
    <div class="columns">
      <${Card} flush title="Disks">
        <${PagedTable} id="disks" label="Log directories" path="brokers/log-dirs" columns=${LOG_DIR_COLUMNS} pageSize=${10} filter=${false} quiet />
      <//>
      <${QuorumCard} />
    </div>`;
}
