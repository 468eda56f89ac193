// The tab with a topic's configs: their values, where each comes from, and buttons that change them.
import { ActionButton, Badge, Card, Checkbox, Empty, Loaded, Table, Text, html, useApi, useParam } from '../../kit.js';
import { EditConfig, ResetConfig } from './actions.js';
import { meaningOf } from './facts.js';

/** @typedef {{ key: string, value: string | null, origin: string, documentation: string | null }} Config */

const OWN = 'DYNAMIC_TOPIC_CONFIG';
/**
 * Kafka's sources of a value, in order of precedence.
 * @type {Record<string, string>}
 */
const ORIGINS = {
  [OWN]: 'This topic',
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

/** @param {{ config: Config }} props */
function Origin({ config: { origin } }) {
  if (origin === 'DEFAULT_CONFIG') return html`<span class="muted" title=${origin}>${ORIGINS[origin]}</span>`;
  return html`<${Badge} tone=${origin === OWN ? 'info' : undefined} title=${origin}>${ORIGINS[origin] ?? origin}<//>`;
}

/** @param {{ topic: string }} props */
export function Configuration({ topic }) {
  const resource = useApi('topic/configs', { topic });
  const [changed, setChanged] = useParam('changed');
  /** @type {import('../../components/table.js').Column<Config>[]} */
  const columns = [
    { key: 'key', label: 'Key', sort: true, cell: (row) => html`<${Key} name=${row.key} /><p class="hint optional">${row.documentation}</p>` },
    { key: 'value', label: 'Value', cell: (row) => html`<div class="config-value"><${Text} mono value=${row.value} max=${200} /></div><p class="hint">${meaningOf(row.key, row.value)}</p>` },
    { key: 'origin', label: 'Origin', optional: true, sort: (row) => Object.keys(ORIGINS).indexOf(row.origin), cell: (row) => html`<${Origin} config=${row} />` },
    {
      key: 'actions',
      label: 'Actions',
      actions: true,
      cell: (config) => html`
        ${config.origin === OWN && html`<${ActionButton} small kind="quiet" icon="undo" label=${`Reset ${config.key}`} dialog=${ResetConfig} props=${{ topic, config }} />`}
        <${ActionButton} small kind="quiet" icon="edit" label=${`Change ${config.key}`} dialog=${EditConfig} props=${{ topic, config }} />`,
    },
  ];
  /** @param {{ configs: Config[] }} data */
  const table = ({ configs }) => html`<${Table} label="Configs" columns=${columns} sort="origin" pageSize=${100}
    rows=${configs.filter(({ origin }) => !changed || origin !== 'DEFAULT_CONFIG')}
    rowKey=${(/** @type {Config} */ row) => row.key} filter=${(/** @type {Config} */ row) => row.key}
    toolbar=${html`<${Checkbox} label="Hide defaults" checked=${!!changed} onChange=${(/** @type {boolean} */ on) => setChanged(on ? 'true' : '')} />`}
    empty=${html`<${Empty} title="Every config has its default" />`} />`;
  return html`<${Card} flush><${Loaded} resource=${resource}>${table}<//><//>`;
}
