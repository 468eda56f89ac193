// Charts over time: a large one that uPlot draws, and a sparkline.
import { useLayoutEffect, useRef, useState } from '../vendor/preact-hooks.js';
import { formatByteRate, formatBytes, formatCompact, formatSeconds, formatTime } from '../lib/format.js';
import { classes, html } from '../lib/html.js';
import { colorOf, theme } from '../lib/theme.js';
import { isUtc } from '../lib/time_zone.js';

/** @typedef {{ label: string, values: (number | null)[], color?: number }} Series `color` is a number from 1 to 6. */
/**
 * @typedef {object} ChartProps
 * @property {string} label What the chart shows, for screen readers.
 * @property {number[]} times Milliseconds since 1970, in ascending order.
 * @property {Series[]} series A value of null is a gap.
 * @property {(value: number | null | undefined) => string} [format]
 * @property {number} [height]
 * @property {boolean} [bars] Draws a bar from each time to the next, instead of a line.
 * @property {(fromMs: number, toMs: number) => void} [onSelect] Is called when the user has dragged over a range.
 */

const COLORS = 6;
const POWERS_OF_TWO = Array.from({ length: 60 }, (_, exponent) => 2 ** exponent);
const DAY_MS = 86_400_000;
const ROUND_SECONDS = [0.001, 0.01, 0.1, 0.25, 0.5, 1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 1200, 1800, 3600, 7200, 21_600, 43_200];
/** The steps between ticks, for the formats in which a power of ten is no round number. */
const TICK_STEPS = new Map([
  [formatBytes, POWERS_OF_TWO],
  [formatByteRate, POWERS_OF_TWO],
  [formatSeconds, [...ROUND_SECONDS, ...POWERS_OF_TWO.map((days) => days * 86_400)]],
]);

/** @type {(series: Series, index: number) => string} */
const colorVariable = (series, index) => `--series-${series.color ?? (index % COLORS) + 1}`;

/** @type {(color: string, alpha: number) => string} */
const translucent = (color, alpha) => color.replace('rgb(', 'rgba(').replace(')', `, ${alpha})`);

/** @type {(time: number, stepMs: number, spanMs: number) => string} */
function tickOf(time, stepMs, spanMs) {
  const text = formatTime(time, { milliseconds: true });
  if (stepMs >= DAY_MS) return text.slice(0, 10);
  if (spanMs > DAY_MS) return text.slice(5, 16);
  return text.slice(11, stepMs >= 60_000 ? 16 : stepMs >= 1000 ? 19 : 23);
}

/**
 * The least pixels between ticks. Labels with a date, seconds or milliseconds are wider than those with hours and minutes.
 * @type {(spanMs: number, width: number) => number}
 */
function tickSpaceOf(spanMs, width) {
  const msPerPixel = spanMs / width;
  if (spanMs > DAY_MS || msPerPixel < 10) return 90;
  return msPerPixel * 44 > 30_000 ? 44 : 64;
}

/**
 * A line needs two samples, so one between gaps is drawn as a point.
 * @type {(plot: import('uplot'), series: number) => number[]}
 */
const loneSamples = ({ data }, series) =>
  [...data[series]].flatMap((value, index, all) => (value != null && all[index - 1] == null && all[index + 1] == null ? [index] : []));

/**
 * @param {{ current: ChartProps }} latest
 * @param {HTMLElement} element
 * @param {(index: number | null) => void} onCursor
 * @returns {import('uplot').Options}
 */
function optionsOf(latest, element, onCursor) {
  const { series, height = 180, bars, onSelect } = latest.current;
  const incrs = TICK_STEPS.get(/** @type {any} */ (latest.current.format));
  const axis = { stroke: colorOf('--text-muted'), font: `11px ${getComputedStyle(element).fontFamily}`, ticks: { show: false } };
  const format = (/** @type {number} */ value) => (latest.current.format ?? formatCompact)(value);
  /** @type {(one: Series, index: number) => import('uplot').Series} */
  const drawn = (one, index) => {
    const stroke = colorOf(colorVariable(one, index));
    if (bars) return { fill: stroke, width: 0, points: { show: false }, paths: uPlot.paths.bars?.({ size: [0.9, Infinity], align: 1 }) };
    /** @param {import('uplot')} plot */
    const fill = (plot) => {
      const gradient = plot.ctx.createLinearGradient(0, 0, 0, plot.ctx.canvas.height);
      gradient.addColorStop(0, translucent(stroke, series.length > 2 ? 0.08 : 0.22));
      gradient.addColorStop(0.85, translucent(stroke, 0));
      return gradient;
    };
    return { stroke, fill, width: 1.75, points: { show: false, size: 5, fill: stroke, filter: loneSamples } };
  };
  /** @param {import('uplot')} plot */
  const selected = (plot) => {
    const { left, width } = plot.select;
    if (width < 3) return;
    latest.current.onSelect?.(Math.floor(plot.posToVal(left, 'x')), Math.ceil(plot.posToVal(left + width, 'x')));
    plot.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false);
  };
  return {
    width: element.clientWidth,
    height,
    ms: 1,
    ...(isUtc.get() && { tzDate: (time) => uPlot.tzDate(new Date(time), 'Etc/UTC') }),
    padding: [8, 18, 0, 0],
    legend: { show: false },
    cursor: { y: false, points: { show: bars ? () => document.createElement('div') : undefined, size: 7 }, drag: { x: !!onSelect, setScale: false } },
    scales: {
      x: { range: ({ data: [times] }, min, max) => [min, bars && times.length > 1 ? max + times[1] - times[0] : max] },
      y: { range: (_plot, _min, max) => [0, max > 0 ? max * 1.12 : 1] },
    },
    axes: [
      {
        ...axis,
        size: 26,
        gap: 9,
        space: (_plot, _axis, min, max, width) => tickSpaceOf(max - min, width),
        grid: { show: false },
        values: ({ scales: { x } }, ticks, _axis, _space, step) => ticks.map((time) => tickOf(time, step, Number(x.max) - Number(x.min))),
      },
      {
        ...axis,
        space: height < 100 ? 16 : 28,
        size: (_plot, labels) => 14 + 6.4 * Math.max(4, ...(labels ?? []).map((text) => text.length)),
        grid: { stroke: colorOf('--border'), width: 1 },
        values: (_plot, ticks) => ticks.map((value) => (value === 0 ? '0' : format(value))),
        ...(incrs && { incrs }),
      },
    ],
    series: [{}, ...series.map(drawn)],
    hooks: { setCursor: [(plot) => onCursor(plot.cursor.idx ?? null)], setSelect: [selected] },
  };
}

/**
 * The legend has each series' value under the pointer, or else its latest.
 * @param {ChartProps} props
 */
export function TimeChart(props) {
  const { label, times, series, format = formatCompact, height = 180, bars, onSelect } = props;
  const element = useRef(/** @type {HTMLElement | null} */ (null));
  const plot = useRef(/** @type {import('uplot') | null} */ (null));
  const latest = useRef(props);
  latest.current = props;
  const [cursor, setCursor] = useState(/** @type {number | null} */ (null));
  const data = /** @type {import('uplot').AlignedData} */ ([times, ...series.map(({ values }) => values)]);

  useLayoutEffect(() => {
    const target = /** @type {HTMLElement} */ (element.current);
    const created = new uPlot(optionsOf(latest, target, setCursor), data, target);
    plot.current = created;
    const observer = new ResizeObserver(() => created.setSize({ width: target.clientWidth, height }));
    observer.observe(target);
    return () => {
      observer.disconnect();
      created.destroy();
    };
  }, [theme.use(), series.map(colorVariable).join(), height, bars, !onSelect]);
  // Only a change of the props brings new data, and a move of the pointer does not.
  useLayoutEffect(() => plot.current?.setData(data), [times, series]);

  const isEmpty = series.every(({ values }) => values.every((value) => value == null));
  const valueOf = (/** @type {Series} */ { values }) => (cursor === null ? values.findLast((value) => value != null) : values[cursor]);
  return html`<div class=${classes('chart', onSelect && 'selectable', isEmpty && 'without-data')}>
    <div class="legend">
      ${series.map((one, index) => html`<span class="legend-item">
        <span class="swatch" style=${{ background: `var(${colorVariable(one, index)})` }} />
        <span class="legend-label">${one.label}</span>${(!bars || cursor !== null) && html`<b>${format(valueOf(one))}</b>`}
      </span>`)}
      ${cursor !== null && html`<span class="legend-time">${formatTime(times[cursor]).slice(bars ? 0 : 11)}</span>`}
    </div>
    <div class="plot" role="img" aria-label=${label} ref=${element} style=${{ height: `${height}px` }} />
    ${isEmpty && html`<p class="chart-note">No samples in this period</p>`}
  </div>`;
}

/**
 * A trend without axes, from zero up. It is decoration: put the number beside it.
 * @param {{ values: (number | null)[], color?: number, tone?: import('./text.js').Tone }} props
 */
export function Sparkline({ values, color = 1, tone }) {
  const top = Math.max(...values.map((value) => value ?? 0)) || 1;
  const points = values.flatMap((value, index) =>
    value == null ? [] : [[((index / Math.max(1, values.length - 1)) * 100).toFixed(1), (23 - (value / top) * 21).toFixed(1)]]);
  const line = `M${points.join('L')}`;
  return html`<svg class="sparkline" viewBox="0 0 100 24" preserveAspectRatio="none" aria-hidden="true"
    style=${{ color: tone ? `var(--${tone})` : `var(--series-${color})` }}>
    ${points.length > 1 && html`<path class="area" d=${`${line}V24H${points[0][0]}z`} /><path d=${line} />`}
  </svg>`;
}
