// The route: `#/topic?name=orders&tab=records`. It lies behind `#`, so that the page works under any path of a proxy, and
// it holds all state of a view, so that every view can be shared as a link.
import { createStore } from './store.js';

/** @typedef {Record<string, string | number | boolean | null | undefined>} Params */

function parse() {
  const [, screen, query] = /^#?\/?([^?]*)\??(.*)$/s.exec(location.hash) ?? [];
  return { screen: screen || 'overview', params: Object.fromEntries(new URLSearchParams(query)) };
}

const route = createStore(parse());
addEventListener('hashchange', () => route.set(parse()));

export const useRoute = route.use;

/**
 * A query string with its `?`. Parameters that are null, undefined or empty are left out.
 * @param {Params} params
 */
export function queryString(params) {
  const given = Object.entries(params).filter(([, value]) => (value ?? '') !== '');
  return given.length ? `?${new URLSearchParams(given.map(([key, value]) => [key, String(value)]))}` : '';
}

/**
 * @param {string} screen
 * @param {Params} params
 */
export function href(screen, params = {}) {
  return `#/${screen}${queryString(params)}`;
}

/**
 * @param {string} screen
 * @param {Params} params
 */
export function navigate(screen, params = {}) {
  location.hash = href(screen, params);
  // The event comes later, and until then the old screen would poll for something that may be deleted.
  route.set(parse());
}

/**
 * Changes parameters of the current view. Only with `push` does the browser's Back button undo the change.
 * @param {Params} changes
 */
export function setParams(changes, { push = false } = {}) {
  const { screen, params } = parse();
  history[push ? 'pushState' : 'replaceState'](null, '', href(screen, { ...params, ...changes }));
  route.set(parse());
}

/**
 * Like `useState`, but the state is a parameter of the URL.
 * @param {string} key
 * @returns {[string, (value: string) => void]}
 */
export function useParam(key, fallback = '') {
  const value = useRoute().params[key] ?? fallback;
  return [value, (next) => setParams({ [key]: next === fallback ? null : next })];
}
