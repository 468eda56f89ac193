// The overview's panel of a takeover from Kafka: what each node runs, which is next, and the command that goes on.
import { Badge, Card, Command, Loaded, MISSING, Notice, Sentence, Table, formatInteger, html, useApi } from '../../kit.js';

/**
 * @typedef {object} Node
 * @property {number} id
 * @property {'kafka' | 'ottla' | 'unknown'} kind
 * @property {string | null} release
 * @property {string[]} roles
 * @property {string | null} controller
 * @property {'up' | 'fenced' | 'down' | 'unknown'} state
 * @property {number | null} metadata_lag
 * @property {number} replicas
 * @property {number} replicas_out_of_sync
 * @property {number} leaders
 */
/**
 * @typedef {object} Status
 * @property {boolean} way_back_open
 * @property {{ kind: string }} quorum
 * @property {{ feature: string, level: number, target: number | null }[]} levels
 * @property {Node[]} nodes
 * @property {number | null} next
 * @property {{ cause: string, message: string }[]} waits_for
 * @property {string[]} notes
 * @property {string | null} next_command
 */

const KINDS = { kafka: 'Kafka', ottla: 'Ottla', unknown: 'Unknown' };
const STATES = { up: ['good', 'Up'], fenced: ['warn', 'Fenced'], down: ['bad', 'Down'], unknown: ['warn', 'Unknown'] };

/**
 * @param {number | null} next
 * @returns {import('../../components/table.js').Column<Node>[]}
 */
function columns(next) {
  const ofBroker = (/** @type {Node} */ node, /** @type {string} */ text) => (node.roles.includes('broker') ? text : MISSING);
  return [
    { key: 'id', label: 'Node', cell: (node) => html`<span class="row">${node.id}${node.id === next && html`<${Badge} tone="info">Next<//>`}</span>` },
    { key: 'kind', label: 'Runs', cell: (node) => `${KINDS[node.kind]} ${node.release ?? ''}` },
    { key: 'roles', label: 'Roles', optional: true, cell: (node) =>
      node.roles.map((role) => (role === 'controller' ? `${node.controller} controller` : role)).join(', ') || MISSING },
    { key: 'state', label: 'State', cell: (node) => html`<${Badge} dot tone=${STATES[node.state][0]}>${STATES[node.state][1]}<//>` },
    { key: 'replicas', label: 'In sync', numeric: true, cell: (node) =>
      ofBroker(node, `${formatInteger(node.replicas - node.replicas_out_of_sync)} of ${formatInteger(node.replicas)}`) },
    { key: 'leaders', label: 'Leaders', numeric: true, optional: true, cell: (node) => ofBroker(node, formatInteger(node.leaders)) },
    { key: 'metadata_lag', label: 'Metadata lag', numeric: true, optional: true, cell: (node) => formatInteger(node.metadata_lag) },
  ];
}

/** @param {Status} status */
function nextStep({ next, levels }) {
  if (next !== null) return `Node ${next} is next. This command returns when it may be stopped:`;
  const rising = levels.filter(({ level, target }) => target !== null && target > level);
  const raises = rising.map(({ feature, level, target }) => `${feature} from ${level} to ${target}`).join(', ');
  return `All nodes run Ottla. This command ends the way back to Kafka${raises && `, and raises ${raises}`}:`;
}

/** @param {{ status: Status }} props */
function Progress({ status }) {
  const obstacles = status.waits_for.filter(({ cause }) => cause !== 'unverified');
  const notes = [...status.waits_for.filter(({ cause }) => cause === 'unverified').map(({ message }) => message), ...status.notes];
  const sentences = (/** @type {string[]} */ texts) => texts.map((text) => html`<p><${Sentence} text=${text} /></p>`);
  return html`<${Table} id="nodes" label="Nodes" columns=${columns(status.next)} rows=${status.nodes} pageSize=${10} />
    <div class="card-body stack">
      ${obstacles.length > 0 && html`<${Notice} tone="warn" title="Stop no node now">${sentences(obstacles.map(({ message }) => message))}<//>`}
      ${notes.length > 0 && html`<${Notice}>${sentences(notes)}<//>`}
      ${status.next_command && html`<p>${nextStep(status)}</p><${Command} text=${status.next_command} />`}
    </div>`;
}

export function Takeover() {
  const takeover = useApi('takeover');
  /** @type {Status | undefined} */
  const status = takeover.data;
  const replaced = status?.nodes.filter(({ kind }) => kind === 'ottla').length;
  const version = status?.levels.find(({ feature }) => feature === 'metadata.version')?.level;
  const subtitle = status && `Ottla runs on ${replaced} of ${status.nodes.length} nodes. The quorum is ${status.quorum.kind}, and metadata.version is ${version}.`;
  const wayBack = status && html`<${Badge} dot tone=${status.way_back_open ? 'good' : 'warn'}>
    ${status.way_back_open ? 'The way back is open' : 'The way back has ended'}
  <//>`;
  return html`<${Card} title="Takeover from Kafka" subtitle=${subtitle} actions=${wayBack} flush>
    <${Loaded} resource=${takeover}>${(/** @type {Status} */ data) => html`<${Progress} status=${data} />`}<//>
  <//>`;
}
