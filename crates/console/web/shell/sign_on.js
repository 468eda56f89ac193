// The parts of the login screen beside its form: the button of single sign-on, and what has become of the last login.
import { Button, ErrorNotice, Notice, Sentence, html, useEffect, useState } from '../kit.js';
import { beginSignOn, signOnError } from '../lib/sign_on.js';

export function SignOn() {
  const error = signOnError.use();
  const [isBusy, setBusy] = useState(false);
  useEffect(() => () => signOnError.set(null), []);
  const onClick = async () => {
    if (isBusy) return;
    setBusy(true);
    signOnError.set(null);
    await beginSignOn().catch(signOnError.set);
    setBusy(false);
  };
  return html`<div class="sign-on stack">
    ${error && html`<${ErrorNotice} error=${error} />`}
    <${Button} kind="primary" aria-disabled=${isBusy} onClick=${onClick}>Log in with single sign-on<//>
  </div>`;
}

/** @param {{ session: import('../lib/api.js').Session }} props */
export function LastLogin({ session: { cookie_problem: problem, provider_logout_url: logoutUrl, has_ended: hasEnded } }) {
  if (problem) return html`<${Notice} tone="warn" title="Log in again"><${Sentence} text=${problem} /><//>`;
  if (logoutUrl) return html`<${Notice}>You have logged out of the console. <a href=${logoutUrl}>Log out at the identity provider too</a><//>`;
  return hasEnded ? html`<${Notice}>Your login has ended. After the next one you are back where you were.<//>` : null;
}
