// The list of records, with the progress of a search above it. A row opens to show its whole record.
import {
  Badge, Button, Command, Empty, ErrorNotice, ErrorState, Loading, Meter, Notice, Problems, Table, Text, Time, classes, formatBytes, formatInteger,
  formatPercent, html, plural, useParam, zoneName,
} from '../../kit.js';
import { HeldBack } from '../clients/transactions.js';
import { columnsOf } from './columns.js';
import { isAt, marksOf } from './matches.js';
import { FieldPreview, PayloadPreview, UndecodedBadge, contentOf } from './payload.js';
import { RecordAt, RecordView, TransactionBadge, isCut, isDecodedCut, isMarker } from './record_view.js';

/** @typedef {import('./record_view.js').KafkaRecord} KafkaRecord */
/** @typedef {import('./listing.js').Listing} Listing */

const placeOf = (/** @type {KafkaRecord} */ record) => `${record.partition}:${record.offset}`;

/**
 * Whether the first value of a field that is not null is a number.
 * @param {KafkaRecord[]} records
 * @param {import('./matches.js').Steps} steps
 */
function isNumeric(records, steps) {
  for (const { value } of records) {
    const text = value && contentOf(value).fields().find((field) => isAt(field, steps))?.tokens[0].text;
    if (text && text !== 'null') return /^[-\d]/.test(text);
  }
  return false;
}

/** @param {{ listing: Listing }} props */
function SearchProgress({ listing: { last, found, offsets, scannedBytes, isRunning, cancel } }) {
  const share = last ? 1 - Number(last.offsets_left) / Math.max(offsets, 1) : 0;
  const state = isRunning ? (last?.is_throttled ? 'Waiting for a quota' : 'Searching') : last && !last.has_more ? 'Done' : 'Stopped';
  return html`<div class="records-status">
    <${Badge} dot tone=${isRunning ? 'info' : state === 'Done' ? 'good' : undefined}><span role="status">${state}</span><//>
    <${Meter} label="Progress of the search" value=${share} />
    <span>${plural(found, 'record')} found in ${formatPercent(Math.floor(share * 100) / 100)} of ${plural(offsets, 'offset')}, ${formatBytes(scannedBytes)} read</span>
    ${isRunning && html`<${Button} small icon="stop" onClick=${cancel}>Cancel<//>`}
  </div>`;
}

/** @param {{ listing: Listing }} props */
function TailStatus({ listing: { last, found, skippedOffsets, isRunning, cancel, more } }) {
  const state = isRunning ? (last ? 'Live' : 'Connecting') : 'Paused';
  return html`<div class="records-status">
    <${Badge} dot tone=${state === 'Live' ? 'good' : undefined}><span role="status">${state}</span><//>
    <span>${plural(found, 'new record')}${skippedOffsets > 0 && `, and ${plural(skippedOffsets, 'offset')} passed over to keep up`}</span>
    <${Button} small icon=${isRunning ? 'pause' : 'play'} onClick=${isRunning ? cancel : more}>${isRunning ? 'Pause' : 'Resume'}<//>
  </div>`;
}

/** @param {{ topic: string, listing: Listing, isNarrowed: boolean }} props */
function NoRecords({ topic, listing: { mode, error, isRunning, last, selection }, isNarrowed }) {
  if (error) return null;
  if (mode === 'tail') return html`<${Empty} icon="clock" title="No new records yet">They appear here as producers write them.<//>`;
  if (isRunning) return mode === 'page' ? html`<${Loading} />` : html`<${Empty} icon="search" title="Nothing found yet" />`;
  if (!last || last.has_more) return html`<${Empty} icon="search" title="Nothing found so far" />`;
  const hint = selection.field ? 'Fields are found in JSON values, and in those whose schema this cluster’s registry has.'
    : selection.key && !selection.key_type && 'If the keys are numbers or UUIDs, choose their type under Keys.';
  if (isNarrowed) return html`<${Empty} icon="search" title="No record meets the conditions">${hint}<//>`;
  return html`<${Empty} icon="topics" title="No records to show">
    Write one with the button Produce, or in a terminal:<${Command} text=${`echo hello | ottla produce ${topic.startsWith('-') ? '-- ' : ''}${topic}`} />
  <//>`;
}

/** @param {{ topic: string, params: Record<string, string>, mode: import('./listing.js').Mode, listing: Listing, isNarrowed: boolean, onWritten?: () => void }} props */
export function RecordTable({ topic, params, mode, listing, isNarrowed, onWritten }) {
  const [opened, setOpened] = useParam('record');
  const { records, last, error, isRunning, found } = listing;
  if (error && !last) return error.status === 400 ? html`<${ErrorNotice} error=${error} />` : html`<${ErrorState} error=${error} />`;

  const toggle = (/** @type {KafkaRecord} */ record) => {
    // New records would push the opened one out of view.
    if (mode === 'tail') listing.cancel();
    setOpened(placeOf(record) === opened ? '' : placeOf(record));
  };
  const marks = marksOf(params);
  const fields = [...columnsOf(params)];
  const hasJsonKeys = records.some((record) => !isMarker(record) && record.key && contentOf(record.key).tokens?.[0].text === '{');
  /** @type {import('../../components/table.js').Column<KafkaRecord>[]} */
  const columns = [
    { key: 'open', label: 'Details', actions: true, cell: (record) => html`<${Button} small kind="quiet" icon=${placeOf(record) === opened ? 'down' : 'right'}
      label=${`Offset ${record.offset} of partition ${record.partition}`} aria-expanded=${placeOf(record) === opened} onClick=${() => toggle(record)} />` },
    { key: 'time', label: `Time (${zoneName()})`, optional: true, cell: (record) => html`<${Time} milliseconds value=${record.timestamp_ms} />` },
    { key: 'partition', label: 'Partition', numeric: true, optional: true },
    { key: 'offset', label: 'Offset', numeric: true, optional: true, cell: (record) => formatInteger(record.offset) },
    { key: 'key', label: 'Key', cell: (record) => html`<div class=${classes('records-key', hasJsonKeys && 'wide')} title=${record.key?.decoded?.error}>
      ${isMarker(record) ? html`<${Text} value=${null} />` : html`<${PayloadPreview} payload=${record.key} valuesOnly=${record.key?.decoded?.format === 'KAFKA'} marks=${marks.key} />`}
    </div>` },
    ...fields.map(([path, steps]) => ({
      key: `field ${path}`,
      label: html`<span class="field-name">${path}</span>`,
      numeric: isNumeric(records, steps),
      cell: (/** @type {KafkaRecord} */ record) => html`<div class="records-field"><${FieldPreview} payload=${record.value} steps=${steps} marks=${marks.value} /></div>`,
    })),
    { key: 'value', label: 'Value', optional: fields.length > 0, cell: (record) => html`<div class="records-value" onClick=${() => getSelection()?.isCollapsed && toggle(record)}>
      ${record.transaction !== 'committed' && html`<${TransactionBadge} record=${record} />`}<${UndecodedBadge} payload=${record.value} />
      ${isMarker(record) ? html`<span class="muted">of producer ${record.producer_id}</span>` : html`<${PayloadPreview} payload=${record.value} missing="Tombstone" marks=${marks.value} />`}
    </div>` },
  ];
  /** @param {KafkaRecord} record */
  const detail = (record) => placeOf(record) === opened && (isCut(record) || isDecodedCut(record)
    ? html`<${RecordAt} topic=${topic} partition=${record.partition} offset=${record.offset} uncommitted keyType=${params.key_type} marks=${marks} onWritten=${onWritten} />`
    : html`<${RecordView} topic=${topic} record=${record} keyType=${params.key_type} marks=${marks} onWritten=${onWritten} />`);
  const fetched = last?.fetched_from ?? [];
  const canGoOn = mode !== 'tail' && (last ? last.has_more : !isRunning) && (records.length > 0 || !isRunning);
  return html`${mode === 'search' && html`<${SearchProgress} listing=${listing} />`}
    ${mode === 'tail' && html`<${TailStatus} listing=${listing} />`}
    ${error && html`<${ErrorNotice} error=${error} />`}
    <${Problems} problems=${listing.problems} />
    <${HeldBack} offsets=${listing.offsetsHeldBack}>They are hidden until it ends, unless you ask for aborted records and markers.<//>
    ${mode === 'search' && fetched.length > 0 && html`<${Notice} title="This search is slower">
      ${`Its records are fetched from the brokers that run Kafka or an older release: ${fetched.join(', ')}.`}
    <//>`}
    <div class="records-table" aria-busy=${isRunning && (mode !== 'tail' || !last)}>
      <${Table} id="records" label="Records" rows=${mode === 'tail' ? records.toReversed() : records} columns=${columns} rowKey=${placeOf}
        pageSize=${Math.max(1, records.length)} detail=${detail} empty=${html`<${NoRecords} topic=${topic} listing=${listing} isNarrowed=${isNarrowed} />`} />
    </div>
    ${(canGoOn || records.length > 0) && html`<div class="pager">
      <span>${found > records.length ? `The last ${formatInteger(records.length)} of ${plural(found, 'record')}` : plural(found, 'record')}</span>
      ${canGoOn && html`<${Button} small aria-disabled=${isRunning} onClick=${() => isRunning || listing.more()}>${mode === 'page' ? 'Load more' : 'Search on'}<//>`}
    </div>`}`;
}
