// The zone in which all screens show and read times: the browser's, or UTC. The browser remembers the choice.
import { createStore } from './store.js';

const STORAGE_KEY = 'ottla.utc';

export const isUtc = createStore(false);
try {
  isUtc.set(localStorage.getItem(STORAGE_KEY) === 'true');
} catch {
  // A browser that blocks storage begins with its own zone.
}

export function toggleUtc() {
  isUtc.set(!isUtc.get());
  try {
    localStorage.setItem(STORAGE_KEY, String(isUtc.get()));
  } catch {
    // Without storage the choice lasts until the page is loaded again.
  }
}

export const zoneName = () => (isUtc.get() ? 'UTC' : new Intl.DateTimeFormat().resolvedOptions().timeZone);

/** The milliseconds since 1970 that the text of a `datetime-local` field stands for. */
export const parseTime = (/** @type {string} */ text) => new Date(isUtc.get() ? `${text}Z` : text).getTime();
