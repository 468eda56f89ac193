// The fields of the values that have columns of their own: those that the URL names, and those that are searched for.
import { Button, Checkbox, html, setParams } from '../../kit.js';
import { marksOf, pathOf, pathsOf } from './matches.js';
import { contentOf } from './payload.js';

/** @typedef {import('./record_view.js').KafkaRecord} KafkaRecord */
/** @typedef {import('./matches.js').Steps} Steps */

const COLUMNS_MAX = 24;
const OFFERED_MAX = 60;
/** The fields of this many records are offered. */
const SAMPLE_RECORDS = 100;

const searchedPaths = (/** @type {Record<string, string>} */ params) => (marksOf(params).value.conditions ?? []).map(({ steps }) => steps);

/**
 * @param {Record<string, string>} params
 * @returns {Map<string, Steps>} The steps of each column, by its path.
 */
export function columnsOf(params) {
  return new Map([...pathsOf(params.columns), ...searchedPaths(params)].slice(0, COLUMNS_MAX).map((steps) => [pathOf(steps), steps]));
}

/**
 * The paths of the strings, numbers and arrays in the first records, outside of arrays.
 * @param {KafkaRecord[]} records
 */
function pathsIn(records) {
  const fields = records.slice(0, SAMPLE_RECORDS).flatMap(({ value }) => (value ? contentOf(value).fields() : []));
  return fields.filter(({ steps, tokens }) => tokens[0].text !== '{' && steps.every((step) => typeof step === 'string')).map(({ steps }) => pathOf(steps));
}

/** @param {{ params: Record<string, string>, records: KafkaRecord[] }} props */
export function ColumnPicker({ params, records }) {
  const [chosen, searched] = [pathsOf(params.columns).map(pathOf), searchedPaths(params).map(pathOf)];
  const offered = [...new Set([...[...new Set(pathsIn(records))].slice(0, OFFERED_MAX), ...chosen, ...searched])];
  const choose = (/** @type {string[]} */ paths) => setParams({ columns: paths.slice(0, COLUMNS_MAX).join(',') });
  return html`<div class="records-picker" role="group" aria-label="Columns">
    ${!offered.length && html`<span class="muted">The values in this list have no fields. Those of JSON, Avro and Protobuf can be columns.</span>`}
    ${offered.map((path) => html`<${Checkbox} key=${path} label=${path} checked=${chosen.includes(path) || searched.includes(path)} disabled=${searched.includes(path)}
      onChange=${(/** @type {boolean} */ isOn) => choose(isOn ? [...chosen, path] : chosen.filter((other) => other !== path))} />`)}
    ${offered.length > 0 && html`<span class="row push">
      <${Button} small kind="quiet" onClick=${() => choose(offered)}>All<//><${Button} small kind="quiet" onClick=${() => choose([])}>None<//>
    </span>`}
  </div>`;
}
