// The screen Clients: who is connected, with library, rates and throttling, and the transactions of producers.
import {
  Badge, Card, Checkbox, Command, Empty, PageHeader, PagedTable, Tabs, Text, Time, TopicLink,
  formatByteRate, formatDuration, formatInteger, formatRate, html, useParam,
} from '../kit.js';
import { Transactions } from './clients/transactions.js';

/**
 * @typedef {object} Client
 * @property {string} client_id
 * @property {string} principal
 * @property {string} address
 * @property {string | null} library
 * @property {string | null} version
 * @property {'client' | 'console' | 'broker'} kind
 * @property {number} connections
 * @property {number[]} brokers
 * @property {{ bytes_in: number, bytes_out: number, records_in: number, records_out: number }} rates
 * @property {number} requests
 * @property {number} throttle_ms
 * @property {number | null} last_write_ms
 * @property {number | null} last_read_ms
 * @property {string[]} topics
 * @property {boolean} has_more_topics
 */
/** @typedef {import('../components/table.js').Column<Client>} Column */

const TOPICS_SHOWN = 2;

/** @param {Client} client */
const keyOf = (client) => JSON.stringify([client.client_id, client.principal, client.address, client.library, client.version]);

/** @param {{ client: Client }} props */
function Name({ client }) {
  return html`<div class="client-name">
      <${Text} value=${client.client_id} max=${80} />
      ${client.kind !== 'client' && html`<${Badge}>${client.kind}<//>`}
      ${client.connections === 0 && html`<${Badge}>disconnected<//>`}
      ${client.throttle_ms > 0 && html`<${Badge} tone="warn" dot>throttled ${formatDuration(client.throttle_ms)}<//>`}
    </div>
    <div class="hint"><${Text} value=${client.principal} max=${80} /> <span class="nowrap">from ${client.address}</span></div>`;
}

/** @param {{ bytes: number, records: number, last: number | null }} props */
function Rate({ bytes, records, last }) {
  if (last == null) return html`<span class="muted">${formatByteRate(null)}</span>`;
  if (bytes === 0) return html`<span class="muted">idle</span><div class="hint client-detail"><${Time} value=${last} ago /></div>`;
  return html`${formatByteRate(bytes)}<div class="hint client-detail">${formatRate(records, 'records')}</div>`;
}

/** @param {{ client: Client }} props */
function Topics({ client: { topics, has_more_topics: hasMore } }) {
  const rest = topics.slice(TOPICS_SHOWN);
  return html`<div class="client-topics">
    ${topics.length === 0 && html`<${Text} value=${null} />`}
    ${topics.slice(0, TOPICS_SHOWN).map((topic) => html`<${TopicLink} name=${topic} />`)}
    ${rest.length > 0 && html`<span class="hint" title=${rest.join(', ')}>and ${hasMore ? 'over ' : ''}${rest.length} more</span>`}
  </div>`;
}

/** @type {Column[]} */
const IDENTITY = [
  { key: 'client_id', label: 'Client', sort: true, cell: (client) => html`<${Name} client=${client} />` },
  { key: 'library', label: 'Library', sort: true, optional: true, cell: (client) =>
    html`<${Text} value=${client.library} max=${40} />${client.version && html`<div class="hint"><${Text} value=${client.version} max=${40} /></div>`}` },
];

/** @type {Column[]} */
const RATES = [
  { key: 'bytes_in', label: 'Writes', sort: true, numeric: true, cell: ({ rates, last_write_ms: last }) =>
    html`<${Rate} bytes=${rates.bytes_in} records=${rates.records_in} last=${last} />` },
  { key: 'bytes_out', label: 'Reads', sort: true, numeric: true, cell: ({ rates, last_read_ms: last }) =>
    html`<${Rate} bytes=${rates.bytes_out} records=${rates.records_out} last=${last} />` },
];

/** @type {Column[]} */
const COLUMNS = [
  ...IDENTITY,
  { key: 'topics', label: 'Topics', optional: true, cell: (client) => html`<${Topics} client=${client} />` },
  { key: 'connections', label: 'Connections', sort: true, numeric: true, optional: true, cell: ({ connections, brokers }) =>
    html`${formatInteger(connections)}<div class="hint">${brokers.length > 1 ? `to ${brokers.length} brokers` : `to broker ${brokers[0]}`}</div>` },
  { key: 'requests', label: 'Requests', sort: true, numeric: true, optional: true, cell: (client) => formatRate(client.requests) },
  ...RATES,
];

/**
 * The clients that have written or read a topic within a day, with their rates on it.
 * @param {{ topic: string }} props
 */
export function TopicClients({ topic }) {
  return html`<${PagedTable} id="clients" label="Clients" path="clients" args=${{ topic }} columns=${[...IDENTITY, ...RATES]}
    sort="-rate" pageSize=${10} rowKey=${keyOf} filter=${false}
    empty=${html`<${Empty} icon="clients" title="No client has used this topic lately">Brokers remember its writers and readers for a day, or until they restart.<//>`} />`;
}

function Connected() {
  const [internal, setInternal] = useParam('internal', '');
  const toolbar = html`<${Checkbox} label="Include the console and brokers" checked=${internal !== ''}
    onChange=${(/** @type {boolean} */ checked) => setInternal(checked ? 'true' : '')} />`;
  const empty = html`<${Empty} icon="clients" title="No client is connected">
    <p>Producers, consumers and admin tools appear here as soon as they connect. Try one:</p>
    <${Command} text="ottla bench produce greetings --rate 100" />
  <//>`;
  return html`<${Card} flush>
    <${PagedTable} label="Clients" path="clients" args=${{ internal: internal ? 'true' : null }} columns=${COLUMNS} sort="-rate"
      rowKey=${keyOf} toolbar=${toolbar} empty=${empty} />
  <//>`;
}

export default function Clients() {
  const tabs = [
    { id: 'connected', label: 'Connected', render: () => html`<${Connected} />` },
    { id: 'transactions', label: 'Transactions', render: () => html`<${Transactions} />` },
  ];
  return html`<${PageHeader} title="Clients" subtitle="Who is connected to the brokers, and which transactions are open." />
    <${Tabs} tabs=${tabs} />`;
}
