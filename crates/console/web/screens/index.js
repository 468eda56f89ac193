// The screens, by their names in the URL. One with a `label` is in the navigation, and `g` followed by its `key` opens it.
import { html, useEffect, useState, Loading } from '../kit.js';

/** @param {() => Promise<{ default: import('../components/dialog.js').Component }>} load */
export function lazy(load) {
  return (/** @type {object} */ props) => {
    const [module, setModule] = useState(/** @type {Awaited<ReturnType<typeof load>> | null} */ (null));
    useEffect(() => void load().then(setModule), []);
    return module ? html`<${module.default} ...${props} />` : html`<${Loading} />`;
  };
}

/**
 * @typedef {object} Screen
 * @property {import('../components/dialog.js').Component} component It gets the URL's parameter `name` as a prop.
 * @property {string} [label]
 * @property {string} [key]
 * @property {string} [parent] The entry of the navigation that this screen belongs to.
 */

/** @type {Map<string, Screen>} */
export const SCREENS = new Map([
  ['overview', { component: lazy(() => import('./overview.js')), label: 'Overview', key: 'o' }],
  ['topics', { component: lazy(() => import('./topics.js')), label: 'Topics', key: 't' }],
  ['topic', { component: lazy(() => import('./topic.js')), parent: 'topics' }],
  ['groups', { component: lazy(() => import('./groups.js')), label: 'Groups', key: 'g' }],
  ['group', { component: lazy(() => import('./group.js')), parent: 'groups' }],
  ['brokers', { component: lazy(() => import('./brokers.js')), label: 'Brokers', key: 'b' }],
  ['clients', { component: lazy(() => import('./clients.js')), label: 'Clients', key: 'c' }],
  ['access', { component: lazy(() => import('./access.js')), label: 'Access', key: 'a' }],
]);
