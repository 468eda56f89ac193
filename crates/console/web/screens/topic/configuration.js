// The tab with a topic's configs, and the buttons that change them.
import { ActionButton, html, useApi } from '../../kit.js';
import { ConfigTable } from '../config_table.js';
import { EditConfig, ResetConfig } from './actions.js';

/** @typedef {import('../config_table.js').Config} Config */

const OWN = 'DYNAMIC_TOPIC_CONFIG';

/** @param {{ topic: string }} props */
export function Configuration({ topic }) {
  const actions = (/** @type {Config} */ config) => html`
    ${config.origin === OWN && html`<${ActionButton} small kind="quiet" icon="undo" label=${`Reset ${config.key}`} dialog=${ResetConfig} needs=${['AlterConfigs', 'topic', topic]} props=${{ topic, config }} />`}
    <${ActionButton} small kind="quiet" icon="edit" label=${`Change ${config.key}`} dialog=${EditConfig} needs=${['AlterConfigs', 'topic', topic]} props=${{ topic, config }} />`;
  return html`<${ConfigTable} resource=${useApi('topic/configs', { topic })} own=${OWN} actions=${actions} />`;
}
