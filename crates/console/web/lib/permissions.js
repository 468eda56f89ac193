// The operations that the user lacks on a resource, so that a screen does not offer what would be denied.
import { useEffect, useState } from '../vendor/preact-hooks.js';
import { get } from './api.js';

/**
 * The requests under way. All buttons of a screen share one.
 * @type {Map<string, Promise<string[]>>}
 */
const pending = new Map();

/**
 * Asks once, when the component appears. The result is undefined until then, and empty if the brokers do not tell.
 * @param {string | undefined} resource `cluster`, `group` or `topic`. Without one, nothing is asked.
 * @param {string} [name]
 * @returns {string[] | undefined}
 */
export function useDenied(resource, name = '') {
  const key = `${resource} ${name}`;
  const [last, setLast] = useState(/** @type {{ key?: string, denied?: string[] }} */ ({}));
  useEffect(() => {
    if (!resource) return;
    const request = pending.get(key) ?? get('access/own', { resource, name }).then(({ denied }) => denied, () => []).finally(() => pending.delete(key));
    pending.set(key, request);
    void request.then((denied) => setLast({ key, denied }));
  }, [key]);
  return last.key === key ? last.denied : undefined;
}
