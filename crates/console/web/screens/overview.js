// The first screen.
import { PageHeader, html } from '../kit.js';

export default function Overview() {
  return html`<${PageHeader} title="Overview" />`;
}
