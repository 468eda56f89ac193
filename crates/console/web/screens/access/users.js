// The list of SCRAM users, and the dialogs that create, change and delete them.
import { ActionButton, ActionDialog, Badge, Card, Empty, PagedTable, Select, Text, TextField, formatInteger, href, html, useForm } from '../../kit.js';

/** @typedef {{ name: string, credentials: { mechanism: string, iterations: number }[] }} User */

const MECHANISMS = [{ value: '', label: 'Both' }, 'SCRAM-SHA-256', 'SCRAM-SHA-512'];

/** Creates a user, or changes the password of `user`. @param {{ user?: string }} props */
function SetPassword({ user }) {
  const { values, field } = useForm({ name: user ?? '', password: '', repeated: '', mechanism: '' });
  const body = { name: values.name, password: values.password, mechanisms: values.mechanism ? [values.mechanism] : [] };
  const action = user
    ? { title: `Change the password of ${user}`, verb: 'Change', path: 'users/set' }
    : { title: 'Create a user', verb: 'Create', path: 'users/create' };
  return html`<${ActionDialog} ...${action} body=${body} invalid=${values.password === values.repeated ? undefined : 'The two passwords differ.'}>
    ${!user && html`<div class="fields">
      <${TextField} label="Name" required ...${field('name')} />
      <${Select} label="Mechanisms" options=${MECHANISMS} ...${field('mechanism')} />
    </div>`}
    <div class="fields">
      <${TextField} label="Password" type="password" autocomplete="new-password" required ...${field('password')} />
      <${TextField} label="Repeat it" type="password" autocomplete="new-password" required ...${field('repeated')} />
    </div>
  <//>`;
}

/** @param {{ user: string }} props */
function DeleteUser({ user }) {
  return html`<${ActionDialog} danger title="Delete the user" verb="Delete" path="users/delete" body=${{ name: user }} />`;
}

/** @type {import('../../components/table.js').Column<User>[]} */
const COLUMNS = [
  { key: 'name', label: 'User', sort: true, cell: ({ name }) => html`<${Text} value=${name} max=${300} />` },
  {
    key: 'credentials',
    label: 'Mechanisms',
    cell: ({ credentials }) => html`<div class="row">
      ${credentials.map(({ mechanism, iterations }) => html`<${Badge} title=${`${formatInteger(iterations)} iterations`}>${mechanism}<//>`)}
    </div>`,
  },
  {
    key: 'links',
    label: 'See',
    optional: true,
    cell: ({ name }) => html`<div class="row">
      <a href=${href('access', { filter: `User:${name}` })}>ACLs</a>
      <a href=${href('access', { tab: 'denials', filter: `User:${name}` })}>Denials</a>
    </div>`,
  },
  {
    key: 'actions',
    label: 'Actions',
    actions: true,
    cell: ({ name }) => html`<${ActionButton} small kind="quiet" icon="edit" label=${`Change the password of ${name}`} dialog=${SetPassword} needs=${['Alter', 'cluster']} props=${{ user: name }} />
      <${ActionButton} small kind="quiet" icon="trash" label=${`Delete ${name}`} dialog=${DeleteUser} needs=${['Alter', 'cluster']} props=${{ user: name }} />`,
  },
];

export function Users() {
  const toolbar = html`<span class="push"><${ActionButton} kind="primary" icon="plus" dialog=${SetPassword} needs=${['Alter', 'cluster']}>Create user<//></span>`;
  const empty = html`<${Empty} icon="user" title="No SCRAM users">
    Create one for a listener with SASL/SCRAM. Users of PLAIN, OAuth and certificates are not kept in the cluster, so they are not listed.
  <//>`;
  return html`<${Card} flush>
    <${PagedTable} label="Users" path="users" columns=${COLUMNS} sort="name" rowKey=${(/** @type {User} */ user) => user.name} toolbar=${toolbar} empty=${empty} />
  <//>`;
}
