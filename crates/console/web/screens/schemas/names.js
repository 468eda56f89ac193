// How formats, compatibility levels and subjects are named and linked.
import { Text, href, html } from '../../kit.js';

/** @type {Record<string, string>} */
export const FORMATS = { AVRO: 'Avro', PROTOBUF: 'Protobuf', JSON: 'JSON Schema' };

/** @type {Record<string, string>} What each level demands of a new version. */
export const LEVELS = {
  BACKWARD: 'A new version must read the records of the latest one. Upgrade consumers first.',
  BACKWARD_TRANSITIVE: 'A new version must read the records of all earlier ones. Upgrade consumers first.',
  FORWARD: 'The latest version must read the records of a new one. Upgrade producers first.',
  FORWARD_TRANSITIVE: 'All earlier versions must read the records of a new one. Upgrade producers first.',
  FULL: 'A new version and the latest one must read each other’s records.',
  FULL_TRANSITIVE: 'A new version and all earlier ones must read each other’s records.',
  NONE: 'A new version is not checked.',
};

/** BACKWARD_TRANSITIVE becomes "Backward transitive". */
export const levelName = (/** @type {string | null} */ level) => level && level[0] + level.slice(1).toLowerCase().replace('_', ' ');

/** The topic whose ACLs apply to a subject. */
export const aclTopicOf = (/** @type {string} */ subject) => subject.replace(/^:\.[^:]*:/, '').replace(/-(key|value)$/, '');

/** @param {{ subject: string, version?: number | null }} props */
export function SubjectLink({ subject, version }) {
  return html`<a class=${version ? undefined : 'name'} href=${href('subject', { name: subject, version })}>
    <${Text} value=${subject} max=${300} />${version && `, version ${version}`}
  </a>`;
}
