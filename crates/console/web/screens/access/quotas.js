// The list of client quotas, and the dialogs that set and remove them.
import { ActionButton, ActionDialog, Badge, Card, Empty, PagedTable, Select, Text, TextField, formatByteRate, html, useForm } from '../../kit.js';

/** @typedef {Record<string, string | boolean | null>} Entity */
/** @typedef {{ entity: Entity, limits: Record<string, string> }} Quota */

const PARTS = [{ key: 'user', label: 'User' }, { key: 'client_id', label: 'Client id' }, { key: 'ip', label: 'IP address' }];

const perSecond = (/** @type {string} */ limit) => `${limit}/s`;

/** @type {{ key: string, label: string, hint: string, format: (limit: string) => string, ofIp?: boolean }[]} */
const LIMITS = [
  { key: 'producer_byte_rate', label: 'Produce', hint: 'Bytes a second, such as 10MiB.', format: formatByteRate },
  { key: 'consumer_byte_rate', label: 'Consume', hint: 'Bytes a second, such as 10MiB.', format: formatByteRate },
  { key: 'request_percentage', label: 'Request time', hint: 'Percent of one thread.', format: (limit) => `${limit} %` },
  { key: 'controller_mutation_rate', label: 'Partition changes', hint: 'Created or deleted, a second.', format: perSecond },
  { key: 'connection_creation_rate', label: 'New connections', hint: 'For each second.', format: perSecond, ofIp: true },
];

const KINDS = [
  { value: 'user', label: 'A user' },
  { value: 'client_id', label: 'A client id' },
  { value: 'user client_id', label: 'A client id of a user' },
  { value: 'ip', label: 'An IP address' },
];

const partsOf = (/** @type {Entity} */ entity) => PARTS.filter(({ key }) => entity[key] != null || entity[`default_${key}`]);
const nameOf = (/** @type {Entity} */ entity) => partsOf(entity).map(({ key }) => entity[key] ?? 'the default').join(', ');

/** @param {{ entity: Entity }} props */
function EntityView({ entity }) {
  return html`<div class="row">${partsOf(entity).map(({ key, label }) => html`<span>
    <span class="muted">${label}</span> ${entity[key] == null ? html`<${Badge}>default<//>` : html`<${Text} value=${entity[key]} max=${300} />`}
  </span>`)}</div>`;
}

/** Sets a new quota, or changes `quota`. @param {{ quota?: Quota }} props */
function SetQuota({ quota }) {
  const { values, field } = useForm(/** @type {Record<string, string>} */ ({
    kind: 'user', ...Object.fromEntries([...PARTS, ...LIMITS].map(({ key }) => [key, ''])), ...quota?.limits,
  }));
  const parts = quota ? partsOf(quota.entity) : PARTS.filter(({ key }) => values.kind.split(' ').includes(key));
  const entity = quota?.entity ?? Object.fromEntries(parts.map(({ key }) => (values[key] ? [key, values[key]] : [`default_${key}`, true])));
  const offered = LIMITS.filter(({ ofIp }) => !!ofIp === (parts[0].key === 'ip'));
  const limits = Object.fromEntries(offered.map(({ key }) => [key, values[key].trim()]).filter(([, limit]) => limit));
  const isEmptied = Object.keys(quota?.limits ?? {}).some((key) => !(key in limits));
  return html`<${ActionDialog} title=${quota ? 'Change the quota' : 'Set a quota'} verb="Set" path="quotas/set" body=${{ entity, limits }}
    invalid=${isEmptied ? 'An empty field does not remove a limit. Use the Remove button in the list for that.' : undefined}>
    ${quota ? html`<${EntityView} entity=${entity} />` : html`<div class="fields">
      <${Select} label="Applies to" options=${KINDS} ...${field('kind')} />
      ${parts.map(({ key, label }) => html`<${TextField} key=${key} label=${label} placeholder="The default" hint="Empty: all without their own quota." ...${field(key)} />`)}
    </div>`}
    <div class="fields quota-limits">${offered.map(({ key, label, hint }) => html`<${TextField} key=${key} label=${label} hint=${hint} ...${field(key)} />`)}</div>
  <//>`;
}

/** @param {{ quota: Quota }} props */
function RemoveQuota({ quota: { entity, limits } }) {
  const { values, field } = useForm({ key: '' });
  const own = LIMITS.filter(({ key }) => key in limits).map(({ key, label }) => ({ value: key, label }));
  const choice = own.length > 1 && html`<${Select} label="Limit" options=${[{ value: '', label: 'All' }, ...own]} ...${field('key')} />`;
  return html`<${ActionDialog} danger title="Remove the quota" verb="Remove" path="quotas/delete" body=${{ entity, keys: values.key ? [values.key] : [] }}>${choice}<//>`;
}

/** @type {import('../../components/table.js').Column<Quota>[]} */
const COLUMNS = [
  { key: 'entity', label: 'Applies to', sort: true, cell: ({ entity }) => html`<${EntityView} entity=${entity} />` },
  {
    key: 'limits',
    label: 'Limits for each broker',
    cell: ({ limits }) => html`<div class="row quota-values">
      ${LIMITS.filter(({ key }) => key in limits).map(({ key, label, format }) =>
        html`<span title=${`${key}=${limits[key]}`}><span class="muted">${label}</span> <span class="nowrap">${format(limits[key])}</span></span>`)}
    </div>`,
  },
  {
    key: 'actions',
    label: 'Actions',
    actions: true,
    cell: (quota) => html`<${ActionButton} small kind="quiet" icon="edit" label=${`Change the quota of ${nameOf(quota.entity)}`} dialog=${SetQuota} needs=${['AlterConfigs', 'cluster']} props=${{ quota }} />
      <${ActionButton} small kind="quiet" icon="trash" label=${`Remove the quota of ${nameOf(quota.entity)}`} dialog=${RemoveQuota} needs=${['AlterConfigs', 'cluster']} props=${{ quota }} />`,
  },
];

export function Quotas() {
  const toolbar = html`<span class="push"><${ActionButton} kind="primary" icon="plus" dialog=${SetQuota} needs=${['AlterConfigs', 'cluster']}>Set quota<//></span>`;
  const empty = html`<${Empty} icon="clock" title="No quotas">No client is throttled. A default for all users keeps one of them from slowing the others.<//>`;
  return html`<${Card} flush>
    <${PagedTable} label="Quotas" path="quotas" columns=${COLUMNS} sort="entity" rowKey=${(/** @type {Quota} */ quota) => JSON.stringify(quota.entity)}
      toolbar=${toolbar} empty=${empty} />
  <//>`;
}
