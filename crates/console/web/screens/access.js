// Who may do what: ACLs, SCRAM users, quotas, the authorizer's decisions, and what it has denied.
import { PageHeader, Tabs, html } from '../kit.js';
import { Acls } from './access/acls.js';
import { Check, Denials } from './access/decisions.js';
import { Quotas } from './access/quotas.js';
import { Users } from './access/users.js';

const TABS = [
  { id: 'acls', label: 'ACLs', render: () => html`<${Acls} />` },
  { id: 'users', label: 'Users', render: () => html`<${Users} />` },
  { id: 'quotas', label: 'Quotas', render: () => html`<${Quotas} />` },
  { id: 'check', label: 'Check', render: () => html`<${Check} />` },
  { id: 'denials', label: 'Denials', render: () => html`<${Denials} />` },
];

export default function Access() {
  return html`<${PageHeader} title="Access" /><${Tabs} tabs=${TABS} />`;
}
