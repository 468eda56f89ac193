// The list of groups of all kinds, with their lag.
import { Badge, Card, Command, Empty, GroupLink, PageHeader, PagedTable, Segmented, Sparkline, formatInteger, html, useParam } from '../kit.js';
import { LagInSeconds, StateBadge, toneOf } from './groups/badges.js';

/** @typedef {import('./groups/badges.js').Group} Group */

/** @type {import('../components/table.js').Column<Group>[]} */
const COLUMNS = [
  { key: 'group', label: 'Group', sort: true, cell: (row) => html`<${GroupLink} name=${row.group} /> ${row.topics_unassigned > 0
    && html`<${Badge} title="The group has offsets in a topic that no member reads. The lag leaves them out.">Old offsets<//>`}` },
  { key: 'kind', label: 'Kind', sort: true, optional: true },
  { key: 'state', label: 'State', sort: true, optional: true, cell: (row) => html`<${StateBadge} state=${row.state} />` },
  { key: 'members', label: 'Members', sort: true, numeric: true, optional: true, cell: (row) => formatInteger(row.members) },
  { key: 'lag', label: 'Lag', sort: true, numeric: true, cell: (row) => formatInteger(row.lag) },
  { key: 'lag_seconds', label: 'Behind by', sort: true, numeric: true, cell: (row) => html`<${LagInSeconds} group=${row} />` },
];

/** @type {import('../components/table.js').Column<Group>} */
const SPARKLINE = {
  key: 'sparkline', label: 'Lag, last 5 min', numeric: true, optional: true,
  cell: (row) => html`<${Sparkline} values=${row.sparkline} tone=${toneOf(row)} />`,
};

const KINDS = [{ value: '', label: 'All' }, ...['Classic', 'Consumer', 'Share', 'Streams'].map((label) => ({ value: label.toLowerCase(), label }))];
const STATES = [{ value: '', label: 'Any state' }, 'Stable', 'Empty'];

const rowKey = (/** @type {Group} */ row) => row.group;

/**
 * The groups that have offsets in a topic, with their lag in it.
 * @param {{ topic: string }} props
 */
export function GroupTable({ topic }) {
  return html`<${PagedTable} id="groups" label="Groups" path="groups" args=${{ topic }} columns=${COLUMNS} sort="-lag" rowKey=${rowKey}
    empty=${html`<${Empty} icon="groups" title="No group has committed an offset in this topic" />`} />`;
}

export default function Groups() {
  const [kind, setKind] = useParam('kind', '');
  const [state, setState] = useParam('state', '');
  const empty = kind || state
    ? html`<${Empty} icon="groups" title="No group matches" />`
    : html`<${Empty} icon="groups" title="No groups yet">
        <p>A group appears when a consumer joins it or commits an offset. You see the groups on which you have Describe.</p>
        <${Command} text="ottla consume TOPIC --group my-group" />
      <//>`;
  return html`<${PageHeader} title="Groups" subtitle="The lag of each group: how many records it has not committed, and how old the oldest of them is." />
    <${Card} flush>
      <${PagedTable} label="Groups" path="groups" args=${{ kind, state }} columns=${[...COLUMNS, SPARKLINE]} sort="-lag_seconds" rowKey=${rowKey} empty=${empty}
        toolbar=${html`<${Segmented} label="Kind" options=${KINDS} value=${kind} onChange=${setKind} />
          <${Segmented} label="State" options=${STATES} value=${state} onChange=${setState} />`} />
    <//>`;
}
