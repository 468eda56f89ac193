// The dialogs that register a schema, set a compatibility level, and delete a subject or a version.
import { ActionDialog, Select, TextArea, TextField, html, navigate, useForm } from '../../kit.js';
import { FORMATS, LEVELS, levelName } from './names.js';
import { prettyText } from './schema_text.js';

/** @type {Record<string, string>} */
const EXAMPLES = {
  AVRO: '{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}',
  PROTOBUF: 'syntax = "proto3"; message Order { int64 id = 1; }',
  JSON: '{"type": "object", "properties": {"id": {"type": "integer"}}}',
};

/** @param {{ subject?: string, schema?: import('./schema_text.js').Schema }} props `schema` is the version that the new one starts from. */
export function Register({ subject, schema }) {
  const { values, field } = useForm({
    subject: subject ?? '',
    format: schema?.format ?? 'AVRO',
    text: schema ? prettyText(schema) : '',
    references: (schema?.references ?? []).map((it) => `${it.name}=${it.subject}${it.version ? `:${it.version}` : ''}`).join('\n'),
  });
  const lines = values.references.split('\n').filter((line) => line.trim()).map((line) => /^(.+?)=(.+?)(?::(\d+))?$/.exec(line.trim()));
  const references = lines.map((parts) => parts && { name: parts[1], subject: parts[2], version: parts[3] ? Number(parts[3]) : null });
  const onDone = (/** @type {import('../../components/action.js').Outcome} */ { details }) => navigate('subject', { name: values.subject, version: details.version });
  return html`<${ActionDialog} wide title=${subject ? `Add a version to ${subject}` : 'Register a schema'} verb="Register" path="schemas/register"
    body=${{ ...values, references }} invalid=${references.includes(null) ? 'Each reference must have the form NAME=SUBJECT:VERSION.' : undefined} onDone=${onDone}>
    ${!subject && html`<div class="fields">
      <${TextField} label="Subject" required placeholder="orders-value" hint="TOPIC-value or TOPIC-key, unless your serializers use another strategy" ...${field('subject')} />
      <${Select} label="Format" options=${Object.entries(FORMATS).map(([value, label]) => ({ value, label }))} ...${field('format')} />
    </div>`}
    <${TextArea} label="Schema" mono required rows="14" placeholder=${EXAMPLES[values.format]} ...${field('text')} />
    <${TextArea} label="References" mono rows="1" hint="One NAME=SUBJECT:VERSION in each line, for the types and imports that other subjects define" ...${field('references')} />
  <//>`;
}

/** @param {{ subject?: string, level: string | null }} props `level` is null if the subject has none of its own. */
export function SetLevel({ subject, level }) {
  const { values, field } = useForm({ level: level ?? '' });
  const options = [...(subject ? [{ value: '', label: 'The global level' }] : []), ...Object.keys(LEVELS).map((value) => ({ value, label: levelName(value) }))];
  return html`<${ActionDialog} title=${subject ? `Set the compatibility of ${subject}` : 'Set the global compatibility'} verb="Set" path="schemas/level/set"
    body=${{ subject, level: values.level || null }}>
    <${Select} label="Level" options=${options} hint=${LEVELS[values.level]} ...${field('level')} />
  <//>`;
}

/** @param {{ subject: string, version?: number }} props */
export function Delete({ subject, version }) {
  return html`<${ActionDialog} danger title=${version ? `Delete version ${version}` : 'Delete the subject'} verb="Delete" path="schemas/delete"
    body=${{ subject, version }} confirm=${version ? undefined : subject} onDone=${() => (version ? navigate('subject', { name: subject }) : navigate('schemas'))} />`;
}
