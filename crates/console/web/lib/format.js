// Numbers, sizes, durations and times as text. The API sends 64-bit numbers as strings, and `formatInteger` keeps every
// digit of them. A missing value is a dash.
import { isUtc } from './time_zone.js';

/** @typedef {string | number | bigint | null | undefined} Numeric */

export const MISSING = '–';

/** @param {number} value */
function threeDigits(value) {
  return String(Math.abs(value) >= 100 ? Math.round(value) : Number(value.toPrecision(Math.abs(value) < 1 ? 2 : 3)));
}

/**
 * @param {number} value
 * @param {number} step
 * @param {string[]} units
 */
function scaled(value, step, units) {
  let unit = 0;
  for (; Math.abs(value) >= step - 0.5 && unit < units.length - 1; unit++) value /= step;
  return threeDigits(value) + units[unit];
}

/**
 * An exact integer: 9,007,199,254,740,993.
 * @param {Numeric} value
 */
export function formatInteger(value) {
  if (value == null) return MISSING;
  return BigInt(typeof value === 'number' ? Math.round(value) : value).toLocaleString('en-US');
}

/**
 * A rounded number: 12.3k.
 * @param {Numeric} value
 */
export function formatCompact(value) {
  return value == null ? MISSING : scaled(Number(value), 1000, ['', 'k', 'M', 'G', 'T', 'P', 'E']);
}

/** @param {Numeric} value */
export function formatBytes(value) {
  return value == null ? MISSING : scaled(Number(value), 1024, [' B', ' KiB', ' MiB', ' GiB', ' TiB', ' PiB', ' EiB']);
}

/**
 * @param {Numeric} perSecond
 * @param {string} [unit]
 */
export function formatRate(perSecond, unit) {
  return perSecond == null ? MISSING : `${formatCompact(perSecond)}${unit ? ` ${unit}` : ''}/s`;
}

/** @param {Numeric} perSecond */
export function formatByteRate(perSecond) {
  return perSecond == null ? MISSING : `${formatBytes(Math.round(Number(perSecond)))}/s`;
}

/** @param {number | null | undefined} fraction */
export function formatPercent(fraction) {
  return fraction == null ? MISSING : `${Math.round(fraction * 100)} %`;
}

/**
 * A duration in at most two units: 0.4 ms, 12 s, 3 min 20 s, 7 d.
 * @param {Numeric} milliseconds
 * @returns {string}
 */
export function formatDuration(milliseconds) {
  if (milliseconds == null) return MISSING;
  const ms = Number(milliseconds);
  if (ms < 0) return `-${formatDuration(-ms)}`;
  if (ms === 0) return '0 s';
  if (ms < 999.5) return `${threeDigits(ms)} ms`;
  if (ms < 59_950) return `${Number((ms / 1000).toFixed(1))} s`;
  const seconds = Math.round(ms / 1000);
  /** @type {[number, string, number, string]} */
  const [large, largeUnit, small, smallUnit] =
    seconds < 3600 ? [60, 'min', 1, 's'] : seconds < 86_400 ? [3600, 'h', 60, 'min'] : [86_400, 'd', 3600, 'h'];
  const rest = Math.floor((seconds % large) / small);
  return `${formatInteger(Math.floor(seconds / large))} ${largeUnit}${rest ? ` ${rest} ${smallUnit}` : ''}`;
}

/** @param {Numeric} seconds */
export function formatSeconds(seconds) {
  return seconds == null ? MISSING : formatDuration(Number(seconds) * 1000);
}

/**
 * A time in the chosen zone: 2026-03-01 14:05:09. A timestamp that is no date stays a number.
 * @param {Numeric} epochMs
 */
export function formatTime(epochMs, { milliseconds = false } = {}) {
  if (epochMs == null) return MISSING;
  const time = new Date(Number(epochMs));
  const local = new Date(time.getTime() - (isUtc.get() ? 0 : time.getTimezoneOffset() * 60_000));
  if (!(local.getUTCFullYear() >= 0 && local.getUTCFullYear() <= 9999)) return String(epochMs);
  return local.toISOString().slice(0, milliseconds ? 23 : 19).replace('T', ' ');
}

/** @param {Numeric} epochMs */
export function formatAgo(epochMs) {
  if (epochMs == null) return MISSING;
  const ms = Math.round((Date.now() - Number(epochMs)) / 1000) * 1000;
  if (Math.abs(ms) < 2000) return 'just now';
  return ms < 0 ? `in ${formatDuration(-ms)}` : `${formatDuration(ms)} ago`;
}

/**
 * A count with its noun: 1 topic, 1,200 topics.
 * @param {Numeric} count
 * @param {string} noun
 */
export function plural(count, noun, nouns = `${noun}s`) {
  return `${formatInteger(count)} ${String(count) === '1' ? noun : nouns}`;
}
