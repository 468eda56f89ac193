// The form of a search. It changes the URL, from which the screen takes what it shows.
import { Button, Checkbox, TextField, formatTime, html, parseTime, setParams, useForm, useLayoutEffect, useState } from '../../kit.js';

const TEXTS = ['text', 'field', 'key', 'header', 'partition', 'offset'];
const TIMES = ['since', 'until'];
const SWITCHES = ['regex', 'ignore_case', 'late'];
const NAMES = [...TEXTS, ...TIMES, ...SWITCHES];
/** These fields are hidden until they are needed. */
const FURTHER = ['key', 'header', 'partition', 'offset', ...TIMES, ...SWITCHES];

/** The text of a `datetime-local` field. */
const localTime = (/** @type {string | undefined} */ ms) => (ms ? formatTime(ms, { milliseconds: true }).replace(' ', 'T') : '');

/** @param {{ params: Record<string, string>, onRepeat: () => void }} props */
export function Conditions({ params, onRepeat }) {
  const given = Object.fromEntries(NAMES.map((name) => [name, TIMES.includes(name) ? localTime(params[name]) : (params[name] ?? '')]));
  const { values, set, field } = useForm(given);
  const [showsAll, setShowsAll] = useState(false);
  // The histogram, links and the Back button change the URL too.
  useLayoutEffect(() => {
    set(given);
    if (FURTHER.some((name) => given[name])) setShowsAll(true);
  }, [JSON.stringify(given)]);

  /** @param {Record<string, string>} next */
  const apply = (next) => {
    // A time that the user has not changed stays exact, also in the hour that the end of summer time repeats.
    const timeOf = (/** @type {string} */ name) => (next[name] === localTime(params[name]) ? params[name] : next[name] && String(parseTime(next[name])));
    const changes = Object.fromEntries(NAMES.map((name) => [name, (TIMES.includes(name) ? timeOf(name) : next[name]) ?? '']));
    if (NAMES.every((name) => changes[name] === (params[name] ?? ''))) return onRepeat();
    const leavesTail = params.order === 'tail' && (changes.since || changes.until || changes.offset);
    return setParams({ ...changes, record: null, ...(leavesTail && { order: null }) }, { push: true });
  };
  const onSubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    apply(values);
  };
  const clear = () => setParams(Object.fromEntries([...NAMES, 'record'].map((name) => [name, null])), { push: true });
  /** @type {(name: string, label: string) => unknown} */
  const checkbox = (name, label) =>
    html`<${Checkbox} label=${label} checked=${!!values[name]} onChange=${(/** @type {boolean} */ isOn) => set({ [name]: isOn ? '1' : '' })} />`;
  const number = { inputmode: 'numeric', pattern: '[0-9]*', title: 'A whole number' };
  return html`<form class="records-conditions" role="search" aria-label="Records" onSubmit=${onSubmit}>
    <div class="records-query">
      <${TextField} label="Text" type="search" placeholder="In the key, value or headers" ...${field('text')} />
      <${TextField} label="Fields" mono placeholder="age >= 18 && city = Oslo || vip = true" ...${field('field')} />
      <div class="row">
        <${Button} type="submit" kind="primary" icon="search">Search<//>
        ${NAMES.some((name) => params[name]) && html`<${Button} onClick=${clear}>Clear<//>`}
        <${Button} kind="quiet" icon=${showsAll ? 'down' : 'right'} title="Key, header, partition, offset, time and regular expressions" aria-expanded=${showsAll}
          onClick=${() => setShowsAll(!showsAll)}>More<//>
      </div>
    </div>
    <div class="records-further" hidden=${!showsAll}>
      <${TextField} label="Key" mono ...${field('key')} />
      <${TextField} label="Header" mono placeholder="name=value" ...${field('header')} />
      <${TextField} label="Partition" placeholder="All" ...${number} ...${field('partition')} />
      <${TextField} label="Start at offset" ...${number} ...${field('offset')} />
      <${TextField} label="From" type="datetime-local" step="0.001" ...${field('since')} />
      <${TextField} label="To" type="datetime-local" step="0.001" ...${field('until')} />
    </div>
    <div class="records-switches" hidden=${!showsAll}>
      ${checkbox('regex', 'Regular expression')}${checkbox('ignore_case', 'Ignore case')}
      ${values.until && checkbox('late', 'Also records that arrived late')}
    </div>
  </form>`;
}
