// The subjects of the schema registry, and the links from a topic to its own.
import { ActionButton, Badge, Card, Command, Empty, ErrorState, Icon, Loading, PageHeader, PagedTable, href, html, useApi } from '../kit.js';
import { Register, SetLevel } from './schemas/actions.js';
import { FORMATS, LEVELS, SubjectLink, levelName } from './schemas/names.js';

/** @typedef {{ subject: string, format: string, latest_version: number, latest_id: number, version_count: number, level: string | null }} Row */

/** @type {import('../components/table.js').Column<Row>[]} */
const COLUMNS = [
  { key: 'subject', label: 'Subject', sort: true, cell: (row) => html`<${SubjectLink} subject=${row.subject} />` },
  { key: 'format', label: 'Format', cell: (row) => html`<${Badge}>${FORMATS[row.format]}<//>` },
  { key: 'version_count', label: 'Versions', numeric: true },
  { key: 'latest_version', label: 'Latest version', numeric: true, optional: true },
  { key: 'latest_id', label: 'Latest id', numeric: true, optional: true },
  { key: 'level', label: 'Compatibility', optional: true, cell: (row) => html`<span title=${LEVELS[row.level ?? '']}>${levelName(row.level)}</span>` },
];

/**
 * The subjects of a topic's keys and values. It is undefined while they load, and if the registry cannot be read.
 * @param {string} topic
 * @returns {Row[] | undefined}
 */
export function useSubjectsOf(topic) {
  const { data } = useApi('schemas', { topic }, { every: 0 });
  return data?.problems.length ? undefined : data?.items;
}

/** @param {{ topic: string }} props */
export function TopicSchemas({ topic }) {
  return useSubjectsOf(topic)?.map(({ subject, format }) => html`<a class="badge info" href=${href('subject', { name: subject })}>
    <${Icon} name="schemas" />${FORMATS[format]} ${subject.endsWith('-key') ? 'keys' : 'values'}
  </a>`);
}

export default function Schemas() {
  const { data, error } = useApi('schemas/level');
  if (!data) return html`<${PageHeader} title="Schemas" /><${Card}>${error ? html`<${ErrorState} error=${error} />` : html`<${Loading} />`}<//>`;
  const empty = html`<${Empty} icon="schemas" title="No schemas">
    <p>Records with an Avro, Protobuf or JSON schema are shown and searched as JSON.</p>
    <p>Serializers register their schemas at the address in <code>ottla.registry.listener</code>. Unless the brokers have that key, the registry takes no schemas.</p>
    <p>Subjects of topics on which you lack Describe are not listed.</p>
    <${Command} text="ottla schema register orders-value order.avsc" />
  <//>`;
  return html`<${PageHeader} title="Schemas">
      <${ActionButton} icon="edit" dialog=${SetLevel} needs=${['AlterConfigs', 'cluster']} props=${{ level: data.level }}>Global compatibility: ${levelName(data.level)}<//>
      <${ActionButton} kind="primary" icon="plus" dialog=${Register}>Register schema<//>
    <//>
    <${Card} flush>
      <${PagedTable} label="Subjects" path="schemas" columns=${COLUMNS} sort="subject" rowKey=${(/** @type {Row} */ row) => row.subject} empty=${empty} />
    <//>`;
}
