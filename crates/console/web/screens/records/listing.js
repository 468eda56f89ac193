// The records that the screen lists, and how it gets more: page by page, from a search, or from a tail. All three stop
// at a cursor, so that what was cancelled or cut off can go on.
import { ApiError, get, queryString, stream, useEffect, useMemo, useState } from '../../kit.js';

/** @typedef {import('./record_view.js').KafkaRecord} KafkaRecord */
/** @typedef {'page' | 'search' | 'tail'} Mode */
/** @typedef {{ view: string, csv: string, jsonl: string }} Commands */
/** @typedef {{ message: string, remedy?: string | null }} Problem */
/**
 * @typedef {object} Line A page, or a line of a stream.
 * @property {KafkaRecord[]} records
 * @property {string} cursor
 * @property {boolean} has_more
 * @property {boolean} is_last
 * @property {string} offsets
 * @property {string} offsets_left
 * @property {string} scanned_bytes
 * @property {string} skipped_offsets
 * @property {string | null} offsets_held_back
 * @property {boolean} is_throttled
 * @property {number[]} fetched_from
 * @property {string[]} warnings
 * @property {Problem[]} problems
 * @property {Commands | null} commands
 */

const PATHS = { page: 'records', search: 'records/search', tail: 'records/tail' };
/** For a tail, this is the limit for each half second. */
const LIMITS = { page: 50, search: 100, tail: 100 };
const ROWS_MAX = { page: 1000, search: 1000, tail: 100 };
/** A stream may bring a line for each partition in quick succession, and the table is drawn once for all of them. */
const DRAW_DELAY_MS = 150;
const PROBLEMS_MAX = 20;
/** A tail reports a problem in each of its rounds, so one that it has not reported for this long is over. Warnings stay. */
const TAIL_PROBLEM_MS = 4000;

export class Listing {
  /** @type {KafkaRecord[]} */
  records = [];
  /** @type {Problem[]} */
  problems = [];
  /** @type {Line | undefined} */
  last;
  /** @type {Commands | undefined} */
  commands;
  /** @type {ApiError | undefined} */
  error;
  isRunning = true;
  offsetsHeldBack = '0';
  /** The totals of all requests. */
  found = 0;
  offsets = 0;
  scannedBytes = 0;
  skippedOffsets = 0;
  #controller = new AbortController();
  #problemAt = 0;
  #drawTimer = 0;

  /**
   * @param {Mode} mode
   * @param {import('../../lib/route.js').Params} selection
   * @param {() => void} changed
   * @param {() => void} reload Begins again with a new listing.
   */
  constructor(mode, selection, changed, reload) {
    this.mode = mode;
    this.selection = selection;
    this.changed = changed;
    this.reload = reload;
  }

  /** Goes on from the cursor. */
  more = async () => {
    this.#controller.abort();
    this.#controller = new AbortController();
    const { mode, scannedBytes, found } = this;
    const { signal } = this.#controller;
    const args = { ...this.selection, cursor: this.last?.cursor, limit: LIMITS[mode] };
    // The records of one request are sorted among themselves, so that those of earlier ones keep their places.
    const add = (/** @type {Line[]} */ lines) => {
      for (const line of lines) this.#add(line, scannedBytes);
      this.#sort(this.found - found);
      if (this.#drawTimer) return;
      this.#drawTimer = setTimeout(() => {
        this.#drawTimer = 0;
        this.changed();
      }, DRAW_DELAY_MS);
    };
    Object.assign(this, { isRunning: true, error: undefined, last: this.last && { ...this.last, is_last: false } });
    this.changed();
    try {
      if (mode === 'page') add([await get(PATHS[mode], args, signal)]);
      else await stream(PATHS[mode], args, add, signal);
      if (!this.last?.is_last) throw new ApiError(0, { message: 'The node has closed the connection.' });
    } catch (error) {
      if (!signal.aborted) this.error = /** @type {ApiError} */ (error);
    }
    if (!signal.aborted) this.cancel();
  };

  cancel = () => {
    this.#controller.abort();
    this.isRunning = false;
    this.changed();
  };

  /**
   * @param {Line} line
   * @param {number} scannedBefore The bytes that earlier requests have read.
   */
  #add(line, scannedBefore) {
    // The warning about an open transaction has a notice of its own.
    const warnings = Number(line.offsets_held_back) > 0 ? line.warnings.slice(0, -1) : line.warnings;
    this.offsetsHeldBack = line.offsets_held_back ?? this.offsetsHeldBack;
    const problems = [...line.problems, ...warnings.map((message) => ({ message }))];
    if (problems.length) this.#problemAt = Date.now();
    else if (this.mode === 'tail' && Date.now() - this.#problemAt > TAIL_PROBLEM_MS) this.problems = this.problems.filter((it) => !('status' in it));
    this.problems = [...problems, ...this.problems.filter((old) => problems.every(({ message }) => message !== old.message))].slice(0, PROBLEMS_MAX);
    this.records = [...this.records, ...line.records];
    this.found += line.records.length;
    this.offsets ||= Number(line.offsets);
    this.scannedBytes = scannedBefore + Number(line.scanned_bytes);
    this.skippedOffsets += Number(line.skipped_offsets);
    this.commands ??= line.commands ?? undefined;
    this.last = line;
  }

  /** @param {number} count How many of the last records have come from this request. */
  #sort(count) {
    const start = Math.max(0, this.records.length - count);
    const sign = this.selection.newest_first ? -1 : 1;
    const added = this.records.slice(start);
    // The server has merged a page.
    if (this.mode !== 'page') added.sort((a, b) => sign * (Number(a.timestamp_ms) - Number(b.timestamp_ms)));
    this.records = [...this.records.slice(0, start), ...added].slice(-ROWS_MAX[this.mode]);
  }
}

/**
 * @param {Mode} mode
 * @param {import('../../lib/route.js').Params} selection
 */
export function useListing(mode, selection) {
  const [, setVersion] = useState(0);
  const [attempt, setAttempt] = useState(0);
  const listing = useMemo(
    () => new Listing(mode, selection, () => setVersion((version) => version + 1), () => setAttempt((last) => last + 1)),
    [mode, queryString(selection), attempt],
  );
  useEffect(() => {
    void listing.more();
    return listing.cancel;
  }, [listing]);
  return listing;
}
