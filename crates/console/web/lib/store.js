// A value outside of any component, such as the route or the session, that components can follow.
import { useLayoutEffect, useState } from '../vendor/preact-hooks.js';

/**
 * @template T
 * @param {T} value
 */
export function createStore(value) {
  /** @type {Set<() => void>} */
  const listeners = new Set();
  return {
    get: () => value,
    /** @param {T} next */
    set(next) {
      if (Object.is(next, value)) return;
      value = next;
      for (const listener of listeners) listener();
    },
    /** A hook that returns the value, and renders its component again when the value changes. */
    use() {
      const [, render] = useState({});
      const rendered = value;
      useLayoutEffect(() => {
        const listener = () => render({});
        listeners.add(listener);
        if (!Object.is(rendered, value)) listener();
        return () => void listeners.delete(listener);
      }, []);
      return value;
    },
  };
}
