// The records of a topic: browse, search and tail them, select a time in a histogram, export them, and produce one.
import {
  ActionButton, Button, Card, Checkbox, Command, Dialog, Problems, Segmented, Select, TimeChart, formatDuration, formatInteger, html,
  openDialog, plural, queryString, setParams, useApi, useMemo, useRoute, useState,
} from '../kit.js';
import { ColumnPicker } from './records/columns.js';
import { Conditions } from './records/conditions.js';
import { useListing } from './records/listing.js';
import { Produce } from './records/produce.js';
import { RecordTable } from './records/record_table.js';

/** @typedef {import('../lib/route.js').Params} Params */

const ORDERS = [{ value: 'newest', label: 'Newest' }, { value: 'oldest', label: 'Oldest' }, { value: 'tail', label: 'Live tail' }];
const KEY_TYPES = [{ value: '', label: 'Auto' }, 'int', 'long', 'double', { value: 'uuid', label: 'UUID' }];
const HISTOGRAM_INTERVAL_MS = 30_000;
const BARS_MIN = 30;

/**
 * Turns the parameters of the URL into the arguments of the routes.
 * @param {string} topic
 * @param {Record<string, string>} params
 * @returns {Params}
 */
function selectionOf(topic, { order = 'newest', text, regex, partition, key, header, field, ...params }) {
  const isSet = (/** @type {string} */ name) => (params[name] ? true : null);
  const always = { topic, partition, [regex ? 'regex' : 'text']: text, ignore_case: isSet('ignore_case'), key, key_type: params.key_type, header, field, uncommitted: isSet('uncommitted') };
  if (order === 'tail') return always;
  return { ...always, newest_first: order !== 'oldest' || null, offset: params.offset, since_ms: params.since, until_ms: params.until, late: isSet('late') };
}

/** @param {{ selection: Params, isTail: boolean }} props */
function Histogram({ selection: { topic, partition, since_ms, until_ms }, isTail }) {
  const { data, error } = useApi('records/histogram', { topic, partition, since_ms, until_ms }, { every: HISTOGRAM_INTERVAL_MS });
  const chart = useMemo(() => {
    /** @type {number[]} */
    const values = data?.counts.map(Number) ?? [];
    // Records that were written at one moment would be a single block across the chart.
    while (values.length > 0 && values.length < BARS_MIN) values.push(0);
    const times = values.map((_, index) => Number(data.start_ms) + index * Number(data.bucket_ms));
    return { times, series: [{ label: `Offsets per ${formatDuration(data?.bucket_ms)}`, values }], total: values.reduce((sum, value) => sum + value, 0) };
  }, [data]);
  const hasRange = !!(since_ms || until_ms);
  if (!hasRange && data?.counts.length === 0) return null;
  const onSelect = (/** @type {number} */ since, /** @type {number} */ until) =>
    setParams({ since, until, offset: null, record: null, ...(isTail && { order: null }) }, { push: true });
  const reset = html`<${Button} small kind="quiet" icon="undo" onClick=${() => setParams({ since: null, until: null, late: null }, { push: true })}>All times<//>`;
  const subtitle = `${data ? `${plural(chart.total, 'offset')}. ` : ''}Drag over the chart to select a time.`;
  return html`<${Problems} problems=${error ? [error] : data?.problems} />
    <div class="records-histogram" aria-busy=${!data && !error}>
      <div class="row"><span class="hint">${subtitle}</span>${hasRange && reset}</div>
      <${TimeChart} label="Offsets over time" bars height=${68} times=${chart.times} series=${chart.series} format=${formatInteger} onSelect=${onSelect} />
    </div>`;
}

/** @param {{ selection: Params, commands: import('./records/listing.js').Commands }} props */
function Export({ selection, commands }) {
  /** @type {(path: 'csv' | 'jsonl', label: string, hint: string) => unknown} */
  const format = (path, label, hint) => html`<div class="records-export">
    <div class="row">
      <${Button} icon="download" href=${`api/v1/records/${path}${queryString(selection)}`} download>${label}<//><span class="hint">${hint}</span>
    </div>
    <${Command} text=${commands[path]} />
  </div>`;
  return html`<${Dialog} title="Export the records">
    <div class="dialog-body stack">
      <p>The file has all records that meet the conditions, whole. If any cannot be read, the download fails.</p>
      ${format('jsonl', 'JSON lines', 'Exact bytes and decoded JSON; ottla produce reads it')}
      ${format('csv', 'CSV', 'Formulas and control characters become text')}
    </div>
  <//>`;
}

/** @param {{ topic: string }} props */
export default function Records({ topic }) {
  const { params } = useRoute();
  const selection = selectionOf(topic, params);
  const isSearch = !!(params.text || params.key || params.header || params.field || params.late);
  const mode = params.order === 'tail' ? 'tail' : isSearch ? 'search' : 'page';
  const listing = useListing(mode, selection);
  const { commands } = listing;
  const [showsPicker, setShowsPicker] = useState(false);
  const onWritten = mode === 'tail' ? undefined : listing.reload;
  const setOrder = (/** @type {string} */ order) => {
    if (order === (params.order ?? 'newest')) return listing.reload();
    return setParams({ order: order === 'newest' ? null : order, record: null, ...(order === 'tail' && { since: null, until: null, late: null, offset: null }) });
  };
  return html`<${Card} flush>
      <${Conditions} params=${params} onRepeat=${listing.reload} />
      <${Histogram} selection=${selection} isTail=${mode === 'tail'} />
      <div class="toolbar records-toolbar">
        <${Segmented} label="Order" options=${ORDERS} value=${params.order ?? 'newest'} onChange=${setOrder} />
        <${Button} icon="columns" aria-expanded=${showsPicker} onClick=${() => setShowsPicker(!showsPicker)}>Columns<//>
        <${Select} label="Keys" options=${KEY_TYPES} value=${params.key_type ?? ''} onChange=${(/** @type {string} */ type) => setParams({ key_type: type })} />
        <${Checkbox} label="Aborted records and markers" checked=${!!params.uncommitted}
          onChange=${(/** @type {boolean} */ isOn) => setParams({ uncommitted: isOn ? 1 : null, record: null }, { push: true })} />
        <div class="row push">
          <${Button} icon="download" disabled=${!commands} onClick=${() => openDialog(Export, { selection, commands })}>Export<//>
          <${ActionButton} icon="send" dialog=${Produce} needs=${['Write', 'topic', topic]} props=${{ topic, onWritten }}>Produce<//>
        </div>
      </div>
      ${showsPicker && html`<${ColumnPicker} params=${params} records=${listing.records} />`}
      <${RecordTable} topic=${topic} params=${params} mode=${mode} listing=${listing} onWritten=${onWritten}
        isNarrowed=${isSearch || !!(params.since || params.until || params.offset || params.partition)} />
    <//>
    ${commands && html`<div><p class="eyebrow">The same in a terminal</p><${Command} text=${commands.view} /></div>`}`;
}
