// The configs of a topic or a broker: their values, and where each comes from.
import { Badge, Card, Checkbox, Empty, Loaded, Table, Text, html, useParam } from '../kit.js';
import { meaningOf } from './topic/facts.js';

/** @typedef {{ key: string, value: string | null, origin: string, documentation: string | null }} Config */

/**
 * Kafka's sources of a value, in order of precedence.
 * @type {Record<string, string>}
 */
const ORIGINS = {
  DYNAMIC_TOPIC_CONFIG: 'This topic',
  DYNAMIC_BROKER_CONFIG: 'Broker',
  DYNAMIC_DEFAULT_BROKER_CONFIG: 'Cluster',
  STATIC_BROKER_CONFIG: "Broker's file",
  DEFAULT_CONFIG: 'Default',
};

/**
 * A narrow window breaks a key at its dots.
 * @param {{ name: string }} props
 */
function Key({ name }) {
  return html`<code class="config-key">${name.split(/(?=\.)/).map((part) => html`<wbr />${part}`)}</code>`;
}

/** @param {{ origin: string, own: string }} props */
function Origin({ origin, own }) {
  if (origin === 'DEFAULT_CONFIG') return html`<span class="muted" title=${origin}>${ORIGINS[origin]}</span>`;
  return html`<${Badge} tone=${origin === own ? 'info' : undefined} title=${origin}>${ORIGINS[origin] ?? origin}<//>`;
}

/**
 * `own` is the origin of the values that are set on the topic or broker itself. `actions` returns the buttons of a row.
 * @param {{ resource: import('../lib/api.js').Resource<{ configs: Config[] }>, own: string, title?: string,
 *   subtitle?: import('../lib/html.js').Children, actions?: (config: Config) => import('../lib/html.js').Children }} props
 */
export function ConfigTable({ resource, own, title, subtitle, actions }) {
  const [changed, setChanged] = useParam('changed');
  /** @type {import('../components/table.js').Column<Config>[]} */
  const columns = [
    { key: 'key', label: 'Key', sort: true, cell: (row) => html`<${Key} name=${row.key} /><p class="hint optional">${row.documentation}</p>` },
    { key: 'value', label: 'Value', cell: (row) => html`<div class="config-value"><${Text} mono value=${row.value} max=${1000} /></div><p class="hint">${meaningOf(row.key, row.value)}</p>` },
    { key: 'origin', label: 'Origin', optional: true, sort: (row) => Object.keys(ORIGINS).indexOf(row.origin), cell: (row) => html`<${Origin} origin=${row.origin} own=${own} />` },
  ];
  if (actions) columns.push({ key: 'actions', label: 'Actions', actions: true, cell: actions });
  /** @param {{ configs: Config[] }} data */
  const table = ({ configs }) => html`<${Table} label="Configs" columns=${columns} sort="origin" pageSize=${100}
    rows=${configs.filter(({ origin }) => !changed || origin !== 'DEFAULT_CONFIG')}
    rowKey=${(/** @type {Config} */ row) => row.key} filter=${(/** @type {Config} */ row) => row.key}
    toolbar=${html`<${Checkbox} label="Hide defaults" checked=${!!changed} onChange=${(/** @type {boolean} */ on) => setChanged(on ? 'true' : '')} />`}
    empty=${html`<${Empty} title="Every config has its default" />`} />`;
  return html`<${Card} flush title=${title} subtitle=${subtitle}><${Loaded} resource=${resource}>${table}<//><//>`;
}
