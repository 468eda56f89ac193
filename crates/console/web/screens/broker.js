// One broker: its state, its load and its configs.
import { Empty, Loaded, PageHeader, Stat, Text, html, useApi } from '../kit.js';
import { BROKERS_MAX, FIGURES, State } from './brokers/heat-map.js';
import { ConfigTable } from './config_table.js';

/** @typedef {import('./brokers/heat-map.js').Broker} Broker */

/** A broker has hundreds of configs, which seldom change. */
const CONFIGS_INTERVAL_MS = 30_000;

/** @param {{ broker: Broker }} props */
function Details({ broker }) {
  const isRunning = broker.state === 'active';
  const configs = useApi(isRunning ? 'broker/configs' : null, { broker: broker.id }, { every: CONFIGS_INTERVAL_MS });
  const hint = html`<code>ottla config set broker ${broker.id} KEY=VALUE</code> changes those that need no restart.`;
  const shown = Object.fromEntries(FIGURES.map(({ key, format }) => [key, format(broker[key])]));
  return html`<div class="stats">
      <${Stat} label="Replicas" value=${shown.replicas} hint=${`Leader of ${shown.leaders}`} />
      <${Stat} label="Data" value=${shown.replica_bytes} hint=${`Fullest disk: ${shown.disk_percent}`} />
      <${Stat} label="Produced" value=${shown.bytes_in} hint=${`Latency p99: ${shown.produce_p99_ms}`} />
      <${Stat} label="Consumed" value=${shown.bytes_out} />
      <${Stat} label="Connections" value=${shown.connections} hint="Of clients" />
    </div>
    ${isRunning
      ? html`<${ConfigTable} title="Configuration" subtitle=${hint} resource=${configs} own="DYNAMIC_BROKER_CONFIG" />`
      : html`<${Empty} icon="warn" title="This broker is down or fenced">Only the broker itself knows its configs. Its log says why it is away.<//>`}`;
}

/** @param {{ name: string }} props */
export default function BrokerScreen({ name }) {
  const resource = useApi('brokers', { limit: BROKERS_MAX });
  /** @type {Broker | undefined} */
  const broker = resource.data?.items.find((/** @type {Broker} */ { id }) => String(id) === name);
  const place = broker && [broker.address, broker.rack && `rack ${broker.rack}`, broker.voter && 'voter of the metadata quorum'].filter(Boolean).join(' · ');
  return html`<${PageHeader} title=${`Broker ${name}`} parent=${{ label: 'Brokers', screen: 'brokers' }}
      badges=${broker && html`<${State} broker=${broker} />`} subtitle=${place && html`<${Text} value=${place} />`} />
    <${Loaded} resource=${resource}>
      ${() => (broker ? html`<${Details} broker=${broker} />` : html`<${Empty} icon="search" title="The cluster has no such broker" />`)}
    <//>`;
}
