// One group: its lag now and over time, the record that it is stuck on, its offsets, members and rebalances.
import {
  ActionButton, Badge, Card, Loaded, Notice, PageHeader, RangePicker, Stat, Tabs, TimeChart, TopicLink, formatCompact, formatInteger, formatSeconds, html,
  plural, useApi, useRange,
} from '../kit.js';
import { HeldBack } from './clients/transactions.js';
import { Delete, DeleteOffsets, Reset, Undo, undos } from './groups/actions.js';
import { StateBadge, toneOf } from './groups/badges.js';
import { Members, Offsets, Rebalances } from './groups/tables.js';
import { RecordAt } from './records/record_view.js';

/**
 * @typedef {{ topic: string, partition: number, offset: string, lag_seconds: number | null }} OldestRecord
 * @typedef {import('./groups/badges.js').Group & { coordinator_since_ms: number | null, oldest_record: OldestRecord | null,
 *   topic_lags: { topic: string, partitions: number, is_unassigned: boolean }[], partitions_uncommitted: number,
 *   records_uncommitted: string | null, offsets_held_back: string }} Description
 * @typedef {{ times_ms: number[], lag: (number | null)[], lag_seconds: (number | null)[], notes: string[] }} History
 */

const TRENDS = { falling: 'Falling: it is catching up', rising: 'Rising in the last minute', steady: 'Steady in the last minute' };
/** Consumers commit every five seconds by default, so a record that is younger than this holds nobody up. */
const STUCK_SECONDS_MIN = 10;
const TOPICS_NAMED_MAX = 3;

/** @param {{ group: string }} props */
function Charts({ group }) {
  const history = useApi('groups/history', { group, range: useRange() });
  return html`<${Card} title="Lag over time" actions=${html`<${RangePicker} />`}>
    <${Loaded} quiet resource=${history}>${(/** @type {History} */ data) => html`<div class="columns">
        <${TimeChart} label="Lag in records" times=${data.times_ms} series=${[{ label: 'Records', values: data.lag }]} format=${formatCompact} height=${160} />
        <${TimeChart} label="Lag in seconds" times=${data.times_ms} series=${[{ label: 'Behind by', values: data.lag_seconds, color: 2 }]} format=${formatSeconds} height=${160} />
      </div>
      ${data.notes.map((note) => html`<p class="hint">${note}</p>`)}`}<//>
  <//>`;
}

/** @param {{ record: OldestRecord }} props */
function Oldest({ record: { topic, partition, offset, lag_seconds: seconds } }) {
  const age = seconds === null ? '' : ` It is ${formatSeconds(seconds)} old.`;
  return html`<${Card} title="The record that has waited longest"
    subtitle=${html`The group resumes here in partition ${partition} of <${TopicLink} name=${topic} />.${age} A stuck consumer has failed on it, or on one soon after it.`}>
    <${RecordAt} topic=${topic} partition=${partition} offset=${offset} />
  <//>`;
}

/**
 * Says where the lag alone would mislead.
 * @param {{ data: Description }} props
 */
function LagNotices({ data }) {
  const { group, records_uncommitted: records } = data;
  const unassigned = data.topic_lags.filter((topic) => topic.is_unassigned).slice(0, TOPICS_NAMED_MAX);
  return html`${records !== '0' && html`<${Notice} title=${`The group has not committed in ${plural(data.partitions_uncommitted, 'assigned partition')}`}>
      ${`The lag leaves out ${records === null ? 'the records' : plural(records, 'record')} there, which wait if the consumers have started at the earliest offset.`}
    <//>`}
    ${(data.lag_seconds ?? Infinity) >= STUCK_SECONDS_MIN && html`<${HeldBack} offsets=${data.offsets_held_back}>Consumers with read_committed cannot go on until it ends.<//>`}
    ${unassigned.map(({ topic }) => html`<${Notice} title=${html`No member reads <${TopicLink} name=${topic} />`}>
      <p>The console leaves its old offsets out of the lag. Kafka's tools and the metrics count them until they are deleted.</p>
      <${ActionButton} small icon="trash" dialog=${DeleteOffsets} needs=${['Delete', 'group', group]} props=${{ group, topic }}>Delete its offsets<//>
    <//>`)}`;
}

/** @param {{ data: Description, topics: string[] }} props */
function Details({ data, topics }) {
  const { group, oldest_record: oldest } = data;
  const read = data.topic_lags.filter((topic) => !topic.is_unassigned);
  const partitions = read.reduce((sum, topic) => sum + topic.partitions, 0);
  const names = read.slice(0, TOPICS_NAMED_MAX).map(({ topic }) => topic).join(', ');
  const tabs = [
    { id: 'offsets', label: 'Offsets', render: () => html`<${Offsets} group=${group} topics=${topics} />` },
    { id: 'members', label: 'Members', count: data.members, render: () => html`<${Members} group=${group} />` },
    { id: 'rebalances', label: 'Rebalances', render: () => html`<${Rebalances} group=${group} coordinator=${data.coordinator} sinceMs=${data.coordinator_since_ms} />` },
  ];
  return html`<${LagNotices} data=${data} />
    <div class="stats">
      <${Stat} label="Lag" value=${formatInteger(data.lag)} hint=${`Records, in ${plural(partitions, 'partition')} with an offset`} />
      <${Stat} label="Behind by" value=${formatSeconds(data.lag_seconds)} tone=${toneOf(data)} hint=${data.trend ? TRENDS[data.trend] : 'Age of the oldest waiting record'} />
      <${Stat} label="Members" value=${formatInteger(data.members)} hint=${`Broker ${data.coordinator} coordinates`} />
      <${Stat} label="Topics" value=${formatInteger(data.topics - data.topics_unassigned)} hint=${html`<span class="topic-names">${names}${read.length > TOPICS_NAMED_MAX && ', …'}</span>`} />
    </div>
    <${Charts} group=${group} />
    <${Tabs} tabs=${tabs} keep=${['name', 'range']} />
    ${oldest && (oldest.lag_seconds ?? Infinity) >= STUCK_SECONDS_MIN && html`<${Oldest} record=${oldest} />`}`;
}

/** @param {{ name: string }} props */
export default function Group({ name }) {
  const resource = useApi('group', { group: name });
  /** @type {Description | undefined} */
  const data = resource.data;
  const topics = data?.topic_lags.map(({ topic }) => topic) ?? [];
  return html`<${PageHeader} title=${name} parent=${{ label: 'Groups', screen: 'groups' }}
      badges=${data && html`<${StateBadge} state=${data.state} />${data.kind && html`<${Badge}>${data.kind} group<//>`}`}>
      ${data && html`${undos.has(name) && html`<${ActionButton} icon="undo" dialog=${Undo} props=${{ group: name }}>Undo the reset<//>`}
        <${ActionButton} icon="edit" dialog=${Reset} needs=${['Read', 'group', name]} props=${{ group: name, topics }}>Reset offsets<//>
        <${ActionButton} kind="danger" icon="trash" dialog=${Delete} needs=${['Delete', 'group', name]} props=${{ group: name }}>Delete<//>`}
    <//>
    <${Loaded} resource=${resource}>${(/** @type {Description} */ loaded) => html`<${Details} data=${loaded} topics=${topics} />`}<//>`;
}
