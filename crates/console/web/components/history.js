// The charts of the brokers' history, which several screens share, and the choice of their period.
import { formatByteRate, formatDuration, formatRate } from '../lib/format.js';
import { html } from '../lib/html.js';
import { useParam } from '../lib/route.js';
import { TimeChart } from './chart.js';
import { Segmented } from './form.js';
import { Card } from './layout.js';
import { Loaded } from './states.js';

/** @typedef {Record<string, (number | null)[]> & { times_ms: number[], notes: string[] }} History */
/** @typedef {import('../lib/api.js').Resource<History>} HistoryResource */

const RANGES = [{ value: '5m', label: '5 min' }, { value: '1h', label: '1 hour' }, { value: '1d', label: '1 day' }];

const CHARTS = {
  bytes: { title: 'Throughput', format: formatByteRate, series: { bytes_in: 'Produced', bytes_out: 'Consumed' } },
  records: { title: 'Records', format: formatRate, series: { records_in: 'Produced', records_out: 'Consumed' } },
  latency: { title: 'Latency', format: formatDuration, series: { produce_p99_ms: 'Produce p99', fetch_p99_ms: 'Fetch p99' } },
};

/** The period of the charts, as the URL has it. */
export function useRange() {
  const [range] = useParam('range');
  return RANGES.some(({ value }) => value === range) ? range : RANGES[0].value;
}

export function RangePicker() {
  const [, setRange] = useParam('range', RANGES[0].value);
  return html`<${Segmented} label="Period of the charts" options=${RANGES} value=${useRange()} onChange=${setRange} />`;
}

/**
 * A card with one chart of the route `history`.
 * @param {{ history: HistoryResource, chart: keyof typeof CHARTS }} props
 */
export function HistoryChart({ history, chart }) {
  const { title, series, ...options } = CHARTS[chart];
  return html`<${Card} title=${title}>
    <${Loaded} resource=${history} quiet>
      ${(/** @type {History} */ data) => html`<${TimeChart} label=${`${title} over time`} times=${data.times_ms} ...${options}
        series=${Object.entries(series).map(([key, label]) => ({ label, values: data[key] }))} />`}
    <//>
  <//>`;
}

/**
 * Says where the history has gaps, such as before a broker's restart.
 * @param {{ history: HistoryResource }} props
 */
export function HistoryNotes({ history }) {
  return history.data?.notes.length ? html`<p class="hint">${history.data.notes.join(' ')}</p>` : null;
}
