// The dialogs that change a group: the reset of its offsets, its undo, and the deletion of offsets or of the group.
import { ActionDialog, Button, Changes, Select, TextField, formatTime, html, navigate, openDialog, parseTime, plural, useForm, zoneName } from '../../kit.js';

/** @typedef {import('../../components/action.js').Outcome} Outcome */
/** @typedef {{ topic: string, partition: number, old: string | null, new: string | null }} Move */

/**
 * The moves that undo each group's last reset. They are kept until the page is reloaded.
 * @type {Map<string, Move[]>}
 */
export const undos = new Map();

const POSITIONS = [
  { value: 'earliest', label: 'The earliest offset' },
  { value: 'latest', label: 'The latest offset' },
  { value: 'time_ms', label: 'A time' },
  { value: 'offset', label: 'An offset' },
  { value: 'shift', label: 'A shift from the current offset' },
];
const HOUR_MS = 3_600_000;

/** @param {Outcome} outcome */
function diffOf(outcome) {
  const { rewound, skipped } = outcome.details;
  return html`<${Changes} outcome=${outcome} />
    ${rewound !== '0' && html`<p>The group will read up to <strong>${plural(rewound, 'record')}</strong> again.</p>`}
    ${skipped !== '0' && html`<p>The group will skip up to <strong>${plural(skipped, 'record')}</strong>.</p>`}`;
}

/** @param {{ group: string, topics: string[], topic?: string, partition?: number }} props */
export function Reset({ group, topics, topic = '', partition }) {
  const { values, field } = useForm({
    to: 'earliest', topic, partitions: String(partition ?? ''), offset: '', shift: '', time: formatTime(Date.now() - HOUR_MS).replace(' ', 'T'),
  });
  /** @type {Record<string, string | number>} */
  const amounts = { time_ms: parseTime(values.time), offset: values.offset, shift: values.shift };
  const name = values.topic.trim();
  const body = {
    group,
    to: values.to in amounts ? { [values.to]: amounts[values.to] } : values.to,
    topics: name ? [name] : [],
    partitions: name ? values.partitions.split(/[ ,]+/).filter(Boolean).map(Number) : [],
  };
  /** @param {Outcome} outcome */
  const remember = ({ details: { offsets } }) => {
    if (offsets.length) undos.set(group, offsets.map((/** @type {Move} */ move) => ({ ...move, old: move.new, new: move.old })));
  };
  /** @param {Outcome} outcome */
  const undoButton = ({ change_count: count }) => count > 0 && html`<${Button} icon="undo" onClick=${() => openDialog(Undo, { group })}>Undo<//>`;
  // The request that runs names the offsets of the dry run, so exactly the diff that was shown is applied.
  const finalBody = (/** @type {Outcome} */ dryRun) => ({ group, offsets: dryRun.details.offsets });
  return html`<${ActionDialog} title="Reset the offsets" verb="Reset" danger path="group/reset" body=${body} finalBody=${finalBody}
    details=${diffOf} onDone=${remember} after=${undoButton}>
    <div class="fields">
      <${Select} label="Move to" options=${POSITIONS} ...${field('to')} />
      ${values.to === 'time_ms' && html`<${TextField} label="Time" type="datetime-local" step="1" required hint=${`In ${zoneName()}.`} ...${field('time')} />`}
      ${values.to === 'offset' && html`<${TextField} label="Offset" mono required pattern="[0-9]+" inputmode="numeric" ...${field('offset')} />`}
      ${values.to === 'shift' && html`<${TextField} label="Shift" mono required pattern="-?[0-9]+" hint="A negative number goes back." ...${field('shift')} />`}
    </div>
    <div class="fields">
      <${TextField} label="Topic" placeholder="All topics of the group" suggestions=${topics} ...${field('topic')} />
      <${TextField} label="Partitions" placeholder="All, or such as 0, 3" pattern="[0-9, ]*" disabled=${!name} ...${field('partitions')} />
    </div>
  <//>`;
}

/** @param {{ group: string }} props */
export function Undo({ group }) {
  const { values: body } = useForm({ group, offsets: undos.get(group) });
  return html`<${ActionDialog} title="Undo the reset" verb="Undo" path="group/reset" body=${body} details=${diffOf} onDone=${() => undos.delete(group)} />`;
}

/** @param {{ group: string, topic: string }} props */
export function DeleteOffsets({ group, topic }) {
  return html`<${ActionDialog} title="Delete the offsets" verb="Delete" danger path="group/delete-offsets" body=${{ group, topic }} />`;
}

/** @param {{ group: string }} props */
export function Delete({ group }) {
  const leave = () => {
    undos.delete(group);
    navigate('groups');
  };
  return html`<${ActionDialog} title="Delete the group" verb="Delete" danger path="group/delete" body=${{ group }} onDone=${leave} />`;
}
