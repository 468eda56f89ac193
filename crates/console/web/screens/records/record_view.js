// One whole record: its place, key, value and headers, and the button that sends it again.
import { ActionButton, Badge, CopyButton, Empty, Facts, Loaded, Time, formatInteger, href, html, plural, queryString, useApi } from '../../kit.js';
import { PayloadPreview, PayloadView } from './payload.js';
import { Produce } from './produce.js';

/** @typedef {import('./payload.js').Payload} Payload */
/** @typedef {{ keyType?: string, marks?: Record<string, import('./matches.js').Marks>, onWritten?: () => void }} ViewOptions */
/**
 * @typedef {object} KafkaRecord
 * @property {number} partition
 * @property {string} offset
 * @property {string} timestamp_ms
 * @property {string | null} producer_id
 * @property {keyof typeof TRANSACTIONS | null} transaction
 * @property {Payload | null} key
 * @property {Payload | null} value
 * @property {{ name: Payload, value: Payload | null }[]} headers
 * @property {number} header_count
 */

const HEADERS_SHOWN_MAX = 200;
const HEADER_LENGTH_MAX = 4096;

const TRANSACTIONS = {
  committed: { label: 'Committed', tone: 'good', title: 'Its transaction was committed.' },
  aborted: { label: 'Aborted', tone: 'bad', title: 'Consumers with read_committed never get this record.' },
  pending: { label: 'Pending', tone: 'warn', title: 'Its transaction or an earlier one is still open.' },
  commit_marker: { label: 'Commit marker', tone: 'info', title: 'It ends a transaction. No consumer gets it.' },
  abort_marker: { label: 'Abort marker', tone: 'bad', title: 'It ends a transaction. No consumer gets it.' },
};

export const isMarker = (/** @type {KafkaRecord} */ record) => !!record.transaction?.endsWith('_marker');

/** @param {KafkaRecord} record */
export function isCut({ key, value, headers, header_count: count }) {
  return headers.length < count || [key, value, ...headers.flatMap((header) => [header.name, header.value])].some((payload) => payload?.is_truncated);
}

export const isDecodedCut = (/** @type {KafkaRecord} */ { key, value }) => !!(key?.decoded?.is_truncated || value?.decoded?.is_truncated);

/** @param {{ record: KafkaRecord }} props */
export function TransactionBadge({ record: { transaction } }) {
  if (!transaction) return null;
  const { label, tone, title } = TRANSACTIONS[transaction];
  return html`<${Badge} tone=${tone} title=${title}>${label}<//>`;
}

/** @param {{ topic: string, record: KafkaRecord } & ViewOptions} props */
export function RecordView({ topic, record, keyType, marks, onWritten }) {
  const { partition, offset, transaction, headers, header_count: count } = record;
  const uncommitted = transaction && transaction !== 'committed' ? 1 : null;
  const link = href('topic', { name: topic, tab: 'records', order: 'oldest', partition, offset, uncommitted, key_type: keyType, record: `${partition}:${offset}` });
  /** @type {(label: string, part: 'key' | 'value') => unknown} */
  const payload = (label, part) => record[part] && html`<${PayloadView} label=${label} payload=${record[part]} subject=${`${topic}-${part}`} marks=${marks?.[part]}
    download=${`api/v1/records/payload${queryString({ topic, partition, offset, part })}`} />`;
  const shown = headers.slice(0, HEADERS_SHOWN_MAX);
  const isSendable = !isCut(record) && headers.every(({ name }) => name.text !== null);
  return html`<div class="record">
    <${Facts} items=${[
      ['Partition', String(partition)],
      ['Offset', formatInteger(offset)],
      ['Time', html`<${Time} milliseconds value=${record.timestamp_ms} />`],
      record.producer_id !== null && ['Producer id', record.producer_id],
      transaction && ['Transaction', html`<${TransactionBadge} record=${record} />`],
      !record.key && ['Key', 'null'],
      !record.value && ['Value', 'null, a tombstone'],
    ]} />
    ${payload('Value', 'value')}${payload('Key', 'key')}
    ${count > 0 && html`<div class="record-part">
      <div class="row"><b>Headers</b>${shown.length < count && html`<span class="hint">${shown.length} of ${plural(count, 'header')}; the export has all</span>`}</div>
      <dl class="record-headers">
        ${shown.map(({ name, value }) => html`<dt><${PayloadPreview} payload=${name} marks=${marks?.header} /></dt><dd><${PayloadPreview} payload=${value} length=${HEADER_LENGTH_MAX} marks=${marks?.header} /></dd>`)}
      </dl>
    </div>`}
    <div class="row">
      ${!isMarker(record) && html`<${ActionButton} small icon="send" disabled=${!isSendable} dialog=${Produce} props=${{ topic, record, onWritten }}>Send again<//>`}
      ${!isSendable && html`<span class="hint">The console cannot send a record this large, or a header whose name is not UTF-8.</span>`}
      <span class="row push"><a href=${link}>Link to this record</a><${CopyButton} text=${new URL(link, location.href).href} label="Copy the link" /></span>
    </div>
  </div>`;
}

/**
 * Fetches and shows the first record at or after an offset.
 * @param {{ topic: string, partition: number, offset: string, uncommitted?: boolean } & ViewOptions} props
 */
export function RecordAt({ topic, partition, offset, uncommitted, ...options }) {
  const resource = useApi('records/one', { topic, partition, offset, uncommitted, key_type: options.keyType }, { every: 0 });
  return html`<${Loaded} resource=${resource}>
    ${(/** @type {{ record: KafkaRecord | null }} */ { record }) => record
      ? html`<${RecordView} topic=${topic} record=${record} ...${options} />`
      : html`<${Empty} icon="search" title=${`There is no committed record at or after offset ${formatInteger(offset)}`} />`}
  <//>`;
}
