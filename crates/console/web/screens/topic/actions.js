// The dialogs that create, change, trim and delete a topic.
import { ActionDialog, Select, TextArea, TextField, html, navigate, parseTime, useForm, zoneName } from '../../kit.js';
import { meaningOf } from './facts.js';

/** @typedef {import('./facts.js').Topic} Topic */
/** @typedef {import('../../components/action.js').Outcome} Outcome */

const HOUR_MS = 3_600_000;
const DEFAULT = { value: '', label: 'Default' };
const RETENTIONS = [
  DEFAULT,
  ...Object.entries({ '1 hour': 1, '1 day': 24, '7 days': 168, '30 days': 720 }).map(([label, hours]) => ({ value: String(hours * HOUR_MS), label })),
  { value: '-1', label: 'Forever' },
];
const POLICIES = [DEFAULT, { value: 'delete', label: 'Delete old records' }, { value: 'compact', label: 'Compact by key' }, { value: 'compact,delete', label: 'Both' }];
const TRIM_POINTS = [{ value: 'time', label: 'Records before a time' }, { value: 'offset', label: 'Records before an offset' }, { value: 'end', label: 'All records' }];

/** @param {string} text */
const numberOf = (text) => (text === '' ? undefined : Number(text));

export function CreateTopic() {
  const { values, field } = useForm({ topic: '', partitions: '', replicas: '', retention: '', policy: '', configs: '' });
  const topic = values.topic.trim();
  const lines = values.configs.split('\n').filter((line) => line.trim());
  const chosen = [['retention.ms', values.retention], ['cleanup.policy', values.policy]].filter(([, value]) => value);
  const configs = Object.fromEntries([...chosen, ...lines.map((line) => line.split(/=(.*)/, 2).map((part) => part.trim()))]);
  const body = { topic, partitions: numberOf(values.partitions), replication_factor: numberOf(values.replicas), configs };
  const unreadable = lines.find((line) => !line.includes('='));
  return html`<${ActionDialog} title="Create a topic" verb="Create" path="topic/create" body=${body} onDone=${() => navigate('topic', { name: topic })}
    invalid=${unreadable && `The line "${unreadable}" is not of the form key=value.`}>
    <${TextField} label="Name" required mono hint="Letters, digits, dots, underscores and hyphens." ...${field('topic')} />
    <div class="fields">
      <${TextField} label="Partitions" type="number" min="1" max="2147483647" placeholder=${DEFAULT.label} ...${field('partitions')} />
      <${TextField} label="Replication factor" type="number" min="1" max="32767" placeholder=${DEFAULT.label} ...${field('replicas')} />
    </div>
    <div class="fields">
      <${Select} label="Retention" options=${RETENTIONS} ...${field('retention')} />
      <${Select} label="Cleanup policy" options=${POLICIES} ...${field('policy')} />
    </div>
    <${TextArea} label="Further configs" rows=${2} mono hint="One key=value on each line." placeholder="min.insync.replicas=2" ...${field('configs')} />
  <//>`;
}

/** @param {{ topic: string, config: import('./configuration.js').Config }} props */
export function EditConfig({ topic, config: { key, value, documentation } }) {
  const { values, field } = useForm({ value: value ?? '' });
  return html`<${ActionDialog} title=${`Change ${key}`} verb="Change" path="topic/alter" body=${{ topic, set: { [key]: values.value } }}>
    ${documentation && html`<p class="muted">${documentation}</p>`}
    <${TextField} label="Value" mono hint=${meaningOf(key, values.value)} ...${field('value')} />
  <//>`;
}

/** @param {{ topic: string, config: import('./configuration.js').Config }} props */
export function ResetConfig({ topic, config: { key } }) {
  return html`<${ActionDialog} title=${`Reset ${key}`} verb="Reset" path="topic/alter" body=${{ topic, delete: [key] }} />`;
}

/** @param {{ topic: Topic }} props */
export function AddPartitions({ topic: { topic, partitions } }) {
  const { values, field } = useForm({ total: String(partitions + 1) });
  return html`<${ActionDialog} title="Add partitions" verb="Add" path="topic/add-partitions" body=${{ topic, total: Number(values.total) }}>
    <${TextField} label="New number of partitions" type="number" required min=${partitions + 1} max="2147483647"
      hint=${`The topic has ${partitions} now.`} ...${field('total')} />
  <//>`;
}

/** @param {{ topic: Topic }} props */
export function DeleteRecords({ topic: { topic } }) {
  const { values, field } = useForm({ point: 'time', time: '', offset: '', partitions: '' });
  const to = { time: { timestamp_ms: String(parseTime(values.time)) }, offset: { offset: values.offset }, end: 'end' }[values.point];
  const body = { topic, to, partitions: values.partitions.match(/\d+/g)?.map(Number) };
  return html`<${ActionDialog} title="Delete records" verb="Delete records" danger confirm=${topic} path="topic/trim" body=${body}
    finalBody=${(/** @type {Outcome} */ dryRun) => ({ ...body, ...dryRun.details })}>
    <div class="fields">
      <${Select} label="What to delete" options=${TRIM_POINTS} ...${field('point')} />
      ${values.point === 'time' && html`<${TextField} label="Time" type="datetime-local" step="1" required hint=${`In ${zoneName()}.`} ...${field('time')} />`}
      ${values.point === 'offset' && html`<${TextField} label="Offset" inputmode="numeric" pattern="[0-9]+" required ...${field('offset')} />`}
    </div>
    <${TextField} label="Partitions" placeholder="All" pattern=" *[0-9]+( *, *[0-9]+)* *" hint="Numbers with commas between them." ...${field('partitions')} />
  <//>`;
}

/** @param {{ topic: Topic }} props */
export function DeleteTopic({ topic: { topic } }) {
  return html`<${ActionDialog} title="Delete the topic" verb="Delete" danger confirm=${topic} path="topic/delete" body=${{ topic }}
    finalBody=${(/** @type {Outcome} */ dryRun) => dryRun.details} onDone=${() => navigate('topics')} />`;
}
