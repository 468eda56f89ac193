// One topic.
import { PageHeader, Tabs, html } from '../kit.js';
import { lazy } from './index.js';

const Records = lazy(() => import('./records.js'));

/** @param {{ name: string }} props */
export default function Topic({ name }) {
  return html`<${PageHeader} title=${name} parent=${{ label: 'Topics', screen: 'topics' }} />
    <${Tabs} tabs=${[{ id: 'records', label: 'Records', render: () => html`<${Records} topic=${name} />` }]} />`;
}
