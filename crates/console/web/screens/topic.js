// One topic: its figures, history, writers and readers, and tabs for its records, partitions and configuration.
import {
  ActionButton, Card, HistoryChart, HistoryNotes, Loaded, Loading, PageHeader, RangePicker, Stat, Tabs, formatByteRate, formatBytes,
  formatInteger, formatRate, html, plural, useApi, useDenied, useRange,
} from '../kit.js';
import { TierPartitions } from './bucket/partitions.js';
import { TopicClients } from './clients.js';
import { GroupTable } from './groups.js';
import Records from './records.js';
import { TopicSchemas } from './schemas.js';
import { AddPartitions, DeleteRecords, DeleteTopic } from './topic/actions.js';
import { Configuration } from './topic/configuration.js';
import { TopicBadges, retentionOf } from './topic/facts.js';
import { IcebergTable } from './topic/iceberg_table.js';
import { Partitions } from './topic/partitions.js';

/** @typedef {import('./topic/facts.js').Topic} Topic */

/** @param {{ topic: Topic }} props */
function Activity({ topic }) {
  const history = useApi('history', { topic: topic.topic, range: useRange() });
  const { rates, replication_factor: replicas, min_insync_replicas: inSync } = topic;
  return html`<div class="stats">
      <${Stat} label="Records" value=${formatInteger(topic.records)} hint=${`In ${plural(topic.partitions, 'partition')}`} />
      <${Stat} label="Size" value=${formatBytes(topic.size_bytes)} hint="Of one replica" />
      <${Stat} label="Produced" value=${formatByteRate(rates?.bytes_in)} hint=${formatRate(rates?.records_in, 'records')} />
      <${Stat} label="Consumed" value=${formatByteRate(rates?.bytes_out)} hint=${formatRate(rates?.records_out, 'records')} />
      <${Stat} label="Retention" value=${retentionOf(topic)} hint=${topic.cleanup_policy && `cleanup.policy=${topic.cleanup_policy}`} />
      <${Stat} label="Replicas" value=${replicas} hint=${inSync && `acks=all needs ${Math.min(Number(inSync), replicas)}`} />
    </div>
    <div class="row"><h2>History</h2><div class="push"><${RangePicker} /></div></div>
    <div class="columns"><${HistoryChart} history=${history} chart="bytes" /><${HistoryChart} history=${history} chart="records" /></div>
    <${HistoryNotes} history=${history} />
    <${Card} title="Groups that read it" flush><${GroupTable} topic=${topic.topic} /><//>
    <${Card} title="Clients that write and read it" flush><${TopicClients} topic=${topic.topic} /><//>`;
}

/** @param {{ name: string }} props */
export default function TopicScreen({ name }) {
  const resource = useApi('topic', { topic: name });
  /** @type {Topic | undefined} */
  const found = resource.data;
  const denied = useDenied(found && 'topic', name);
  const isInBucket = useApi(found ? 'tier/partitions' : null, { topic: name, limit: 1 }, { every: 30_000 }).data?.total > 0;
  const hasTable = useApi(found ? 'tables' : null, { topic: name }, { every: 30_000 }).data?.total > 0;
  /** @param {Topic} topic */
  const tabs = (topic) => {
    if (!denied) return html`<${Loading} />`;
    const records = { id: 'records', label: 'Records', render: () => html`<${Records} topic=${name} />` };
    const activity = { id: 'activity', label: 'Activity', render: () => html`<${Activity} topic=${topic} />` };
    return html`<${Tabs} tabs=${[
      // A topic opens on its records, unless they are Kafka's own or would be denied.
      ...(topic.internal || denied.includes('Read') ? [activity, records] : [records, activity]),
      { id: 'partitions', label: 'Partitions', count: formatInteger(topic.partitions), render: () => html`<${Partitions} topic=${name} />` },
      ...(isInBucket ? [{ id: 'bucket', label: 'Bucket', render: () => html`<${Card} flush><${TierPartitions} topic=${name} /><//>` }] : []),
      ...(hasTable ? [{ id: 'table', label: 'Table', render: () => html`<${IcebergTable} topic=${name} />` }] : []),
      { id: 'configuration', label: 'Configuration', render: () => html`<${Configuration} topic=${name} />` },
    ]} />`;
  };
  return html`<${PageHeader} title=${name} parent=${{ label: 'Topics', screen: 'topics' }} badges=${found && html`<${TopicBadges} topic=${found} />${!found.internal && html`<${TopicSchemas} topic=${name} />`}`}>
      ${found && !found.internal && html`
        <${ActionButton} icon="plus" dialog=${AddPartitions} needs=${['Alter', 'topic', name]} props=${{ topic: found }}>Add partitions<//>
        <${ActionButton} dialog=${DeleteRecords} needs=${['Delete', 'topic', name]} props=${{ topic: found }}>Delete records<//>
        <${ActionButton} kind="danger" icon="trash" label="Delete the topic" dialog=${DeleteTopic} needs=${['Delete', 'topic', name]} props=${{ topic: found }} />`}
    <//>
    <${Loaded} resource=${resource}>${tabs}<//>`;
}
