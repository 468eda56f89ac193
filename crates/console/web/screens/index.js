// The screens, by their names in the URL. One with a `label` is in the navigation, and `g` followed by its `key` opens it.
import Access from './access.js';
import Broker from './broker.js';
import Brokers from './brokers.js';
import Bucket from './bucket.js';
import Checklist from './checklist.js';
import Clients from './clients.js';
import Group from './group.js';
import Groups from './groups.js';
import Links from './links.js';
import Overview from './overview.js';
import Schemas from './schemas.js';
import Subject, { SchemaScreen } from './subject.js';
import Tables from './tables.js';
import Topic from './topic.js';
import Topics from './topics.js';

/**
 * @typedef {object} Screen
 * @property {import('../components/dialog.js').Component} component It gets the URL's parameter `name` as a prop.
 * @property {string} [label]
 * @property {string} [key]
 * @property {string} [parent] The entry of the navigation that this screen belongs to.
 */

/** @type {Map<string, Screen>} */
export const SCREENS = new Map([
  ['overview', { component: Overview, label: 'Overview', key: 'o' }],
  ['topics', { component: Topics, label: 'Topics', key: 't' }],
  ['topic', { component: Topic, parent: 'topics' }],
  ['schemas', { component: Schemas, label: 'Schemas', key: 's' }],
  ['subject', { component: Subject, parent: 'schemas' }],
  ['schema', { component: SchemaScreen, parent: 'schemas' }],
  ['tables', { component: Tables, label: 'Tables', key: 'i' }],
  ['groups', { component: Groups, label: 'Groups', key: 'g' }],
  ['group', { component: Group, parent: 'groups' }],
  ['brokers', { component: Brokers, label: 'Brokers', key: 'b' }],
  ['broker', { component: Broker, parent: 'brokers' }],
  ['bucket', { component: Bucket, label: 'Bucket', key: 'u' }],
  ['links', { component: Links, label: 'Links', key: 'l' }],
  ['clients', { component: Clients, label: 'Clients', key: 'c' }],
  ['access', { component: Access, label: 'Access', key: 'a' }],
  ['checklist', { component: Checklist, label: 'Checklist', key: 'p' }],
]);
