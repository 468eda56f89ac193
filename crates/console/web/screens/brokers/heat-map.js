// The table of brokers. Each figure is shaded by how far it lies above or below the mean of the running brokers.
import {
  ActionButton, ActionDialog, Badge, Card, Checkbox, Loaded, Table, Text,
  formatByteRate, formatBytes, formatDuration, formatInteger, formatPercent, href, html, useApi, useForm,
} from '../../kit.js';

/**
 * @typedef {{ id: number, address: string | null, rack: string | null, state: string, fenced_for_ms: number | null, operations: string[] }
 *   & Record<string, any>} Broker
 * @typedef {{ id: number, replicas_in: number, replicas_out: number }} BrokerMoves
 * @typedef {{ job_runs: boolean, moves_left: number, bytes_left: string, brokers: BrokerMoves[], blocked: string[] }} Balancing
 */

/** The mean needs all brokers, so they are fetched as one page of the greatest size. */
export const BROKERS_MAX = 1000;
/** A figure that differs from the mean by this share has the full colour. */
const DEVIATION_MAX = 0.5;

/**
 * `floor` is the least mean that deviations are measured against, so that a nearly idle cluster does not look skewed.
 * @type {{ key: string, label: string, format: (value: any) => string, floor: number, optional?: boolean }[]}
 */
export const FIGURES = [
  { key: 'leaders', label: 'Leaders', format: formatInteger, floor: 10 },
  { key: 'replicas', label: 'Replicas', format: formatInteger, floor: 10, optional: true },
  { key: 'replica_bytes', label: 'Data', format: formatBytes, floor: 2 ** 20, optional: true },
  { key: 'disk_percent', label: 'Disk', format: (percent) => formatPercent(percent === null ? null : percent / 100), floor: 10, optional: true },
  { key: 'bytes_in', label: 'In', format: formatByteRate, floor: 1024 },
  { key: 'bytes_out', label: 'Out', format: formatByteRate, floor: 1024, optional: true },
  { key: 'produce_p99_ms', label: 'Produce p99', format: formatDuration, floor: 10, optional: true },
  { key: 'connections', label: 'Connections', format: formatInteger, floor: 10, optional: true },
];

/**
 * @param {(typeof FIGURES)[number]} figure
 * @param {Broker[]} brokers
 * @returns {import('../../components/table.js').Column<Broker>}
 */
function heatColumn({ key, label, format, floor, optional }, brokers) {
  const counts = (/** @type {Broker} */ broker) => broker.state === 'active' && broker[key] !== null;
  const values = brokers.filter(counts).map((broker) => Number(broker[key]));
  const mean = values.reduce((sum, value) => sum + value, 0) / values.length;
  const cell = (/** @type {Broker} */ broker) => {
    const deviation = counts(broker) ? (Number(broker[key]) - mean) / Math.max(mean, floor) : 0;
    const strength = `${Math.round(Math.min(1, Math.abs(deviation) / DEVIATION_MAX) * 100)}%`;
    const title = values.length ? `The mean is ${format(Math.round(mean))}.` : undefined;
    return html`<span class=${deviation > 0 ? 'heat above' : 'heat below'} style=${{ '--strength': strength }} title=${title}>${format(broker[key])}</span>`;
  };
  return { key, label, sort: true, numeric: true, optional, cell };
}

/** @param {{ broker: Broker, moves?: BrokerMoves }} props */
export function State({ broker, moves }) {
  const since = broker.fenced_for_ms === null ? '' : ` for ${formatDuration(broker.fenced_for_ms)}`;
  return html`<span class="broker-state">
    ${broker.state === 'active' ? html`<${Badge} dot tone="good">Active<//>` : html`<${Badge} dot tone="bad">Fenced${since}<//>`}
    ${broker.operations.map((operation) => html`<${Badge} tone="warn">${operation}<//>`)}
    ${!!moves?.replicas_in && html`<${Badge} tone="info">${formatInteger(moves.replicas_in)} moving in<//>`}
    ${!!moves?.replicas_out && html`<${Badge} tone="info">${formatInteger(moves.replicas_out)} moving out<//>`}
  </span>`;
}

/** @param {{ broker: number }} props */
function Drain({ broker }) {
  const { values, field } = useForm({ force: false });
  return html`<${ActionDialog} wide title=${`Drain broker ${broker}`} verb="Drain" path="brokers/drain" body=${{ broker, force: values.force }}>
    <${Checkbox} label="Start even if some replicas have nowhere to go yet" checked=${values.force} onChange=${field('force').onChange} />
  <//>`;
}

/** @param {{ broker: number }} props */
function CancelDrain({ broker }) {
  return html`<${ActionDialog} title=${`Stop the drain of broker ${broker}`} verb="Stop" path="brokers/cancel-drain" body=${{ broker }} />`;
}

/** @param {{ broker: Broker }} props */
function DrainButton({ broker: { id, operations } }) {
  const isDraining = operations.some((operation) => ['draining', 'drained', 'removing'].includes(operation));
  const [dialog, verb] = isDraining ? [CancelDrain, 'Stop drain'] : [Drain, 'Drain'];
  return html`<${ActionButton} small kind="quiet" dialog=${dialog} needs=${['Alter', 'cluster']} props=${{ broker: id }} aria-label=${`${verb}, broker ${id}`}>${verb}<//>`;
}

/** @param {{ balancing: Balancing | undefined }} props */
export function HeatMap({ balancing }) {
  const resource = useApi('brokers', { limit: BROKERS_MAX }, { every: 2000 });
  /** @type {(brokers: Broker[]) => import('../../components/table.js').Column<Broker>[]} */
  const columns = (brokers) => [
    { key: 'id', label: 'Broker', sort: true, cell: ({ id, address, rack }) =>
      html`<a class="name" href=${href('broker', { name: id })} aria-label=${`Broker ${id}`}>${id}</a> ${rack && html`<span class="hint"><${Text} value=${rack} /></span>`}<div class="hint nowrap broker-address">${address}</div>` },
    { key: 'state', label: 'State', cell: (broker) => html`<${State} broker=${broker} moves=${balancing?.brokers.find(({ id }) => id === broker.id)} />` },
    ...FIGURES.map((figure) => heatColumn(figure, brokers)),
    { key: 'actions', label: 'Actions', actions: true, cell: (broker) => html`<${DrainButton} broker=${broker} />` },
  ];
  const legend = html`<span class="heat-legend hint">Below the mean<span class="heat-scale" />Above</span>`;
  return html`<div class="heat-map">
    <${Card} flush title="Load" actions=${legend}>
      <${Loaded} resource=${resource}>
        ${(/** @type {{ items: Broker[] }} */ { items }) =>
          html`<${Table} label="Brokers" rows=${items} columns=${columns(items)} sort="id" rowKey=${(/** @type {Broker} */ row) => row.id} />`}
      <//>
    <//>
  </div>`;
}
