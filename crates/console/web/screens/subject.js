// One subject with its versions and their differences, and the schema behind the id in a record.
import {
  ActionButton, Badge, Card, CopyButton, ErrorNotice, Facts, Loaded, PageHeader, Select, Text, href, html, setParams, useApi, useEffect, useRoute,
} from '../kit.js';
import { Delete, Register, SetLevel } from './schemas/actions.js';
import { FORMATS, LEVELS, SubjectLink, aclTopicOf, levelName } from './schemas/names.js';
import { SchemaText, prettyText } from './schemas/schema_text.js';

/** @typedef {import('./schemas/schema_text.js').Schema} Schema */
/** @typedef {{ subject: string, version: number | null, name?: string }} Use */
/**
 * @typedef {object} Subject
 * @property {number[]} versions
 * @property {string | null} level
 * @property {boolean} has_own_level
 * @property {string | null} topic
 * @property {number} version
 * @property {Schema} schema
 * @property {Use[]} referrers
 */

const PARENT = { label: 'Schemas', screen: 'schemas' };

/** @type {(label: string, uses: Use[]) => [string, import('../lib/html.js').Children] | false} */
const links = (label, uses) => uses.length > 0 && [label, uses.map(({ name, subject, version }) => html`<p>
  <${SubjectLink} subject=${subject} version=${version} />${name && html` <span class="hint">as <${Text} value=${name} max=${200} /></span>`}
</p>`)];

/** @param {{ name: string, subject: Subject }} props */
function Version({ name, subject: { versions, version, schema, level, has_own_level: hasOwnLevel, topic, referrers } }) {
  const { compare = '' } = useRoute().params;
  const other = useApi(compare ? 'schemas/subject' : null, { subject: name, version: compare }, { every: 0 });
  const option = (/** @type {number} */ number) => ({ value: String(number), label: `Version ${number}${number === versions.at(-1) ? ' (latest)' : ''}` });
  const options = versions.toReversed().map(option);
  const choose = (/** @type {string} */ next) => setParams({ version: next, compare: next === compare ? null : compare }, { push: true });
  return html`<div class="subject">
    <${Card} flush>
      <div class="toolbar schema-toolbar">
        <${Select} label="Show" options=${options} value=${String(version)} onChange=${choose} />
        ${versions.length > 1 && html`<${Select} label="Changes since" value=${compare} onChange=${(/** @type {string} */ next) => setParams({ compare: next }, { push: true })}
          options=${[{ value: '', label: 'Choose a version' }, ...options.filter(({ value }) => value !== String(version))]} />`}
        <div class="row push">
          <${CopyButton} text=${prettyText(schema)} label="Copy the schema" />
          ${versions.length > 1 && html`<${ActionButton} small kind="quiet" icon="trash" label="Delete this version" dialog=${Delete}
            needs=${['Delete', 'topic', aclTopicOf(name)]} props=${{ subject: name, version }} />`}
        </div>
      </div>
      ${other.error && html`<${ErrorNotice} error=${other.error} />`}
      <div aria-busy=${other.loading}><${SchemaText} schema=${schema} before=${other.data?.schema} /></div>
    <//>
    <${Card}><${Facts} items=${[
      !!topic && ['Topic', html`<a href=${href('topic', { name: topic })}><${Text} value=${topic} /></a>`],
      ['Compatibility', html`${levelName(level)}${!hasOwnLevel && html` <${Badge}>Inherited<//>`}<p class="hint">${LEVELS[level ?? '']}</p>`],
      ['Schema id', String(schema.id)],
      !!schema.guid && ['GUID', html`<code class="hint">${schema.guid}</code>`],
      links('Refers to', schema.references),
      links('Referred to by', referrers),
    ]} /><//>
  </div>`;
}

/** @param {{ name: string }} props */
export default function SubjectScreen({ name }) {
  const resource = useApi('schemas/subject', { subject: name, version: useRoute().params.version });
  /** @type {Subject | undefined} */
  const found = resource.data;
  const needs = (/** @type {string} */ operation) => [operation, 'topic', aclTopicOf(name)];
  return html`<${PageHeader} title=${name} parent=${PARENT} badges=${found && html`<${Badge}>${FORMATS[found.schema.format]}<//>`}>
      ${found && html`
        <${ActionButton} icon="edit" dialog=${SetLevel} needs=${needs('AlterConfigs')} props=${{ subject: name, level: found.has_own_level ? found.level : null }}>Compatibility<//>
        <${ActionButton} kind="primary" icon="plus" dialog=${Register} needs=${needs('Write')} props=${{ subject: name, schema: found.schema }}>New version<//>
        <${ActionButton} kind="danger" icon="trash" label="Delete the subject" dialog=${Delete} needs=${needs('Delete')} props=${{ subject: name }} />`}
    <//>
    <div class="stack" aria-busy=${resource.loading}>
      <${Loaded} resource=${resource}>${(/** @type {Subject} */ subject) => html`<${Version} name=${name} subject=${subject} />`}<//>
    </div>`;
}

/**
 * Goes on to the version that has the schema with this id. A schema that several subjects share, or whose version is deleted, is shown here.
 * @param {{ name: string }} props
 */
export function SchemaScreen({ name }) {
  const { subject } = useRoute().params;
  const resource = useApi('schemas/id', { id: name, subject }, { every: 0 });
  /** @type {Use[]} */
  const uses = resource.data?.versions ?? [];
  const only = uses.length === 1 ? uses[0] : uses.find((use) => use.subject === subject);
  useEffect(() => void (only && location.replace(href('subject', { name: only.subject, version: only.version }))), [only]);
  return html`<${PageHeader} title=${`Schema ${name}`} parent=${PARENT} />
    <${Loaded} resource=${only ? { loading: true } : resource}>${(/** @type {{ schema: Schema }} */ { schema }) => html`<div class="subject">
      <${Card} title=${FORMATS[schema.format]} flush actions=${html`<${CopyButton} text=${prettyText(schema)} label="Copy the schema" />`}><${SchemaText} schema=${schema} /><//>
      <${Card}><${Facts} items=${[
        links('Subjects', uses) || ['Subjects', 'None. They are deleted, or your ACLs hide them.'],
        links('Refers to', schema.references),
      ]} /><//>
    </div>`}<//>`;
}
