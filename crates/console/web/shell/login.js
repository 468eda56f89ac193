// The login form. It takes the credentials of a Kafka client: a user with a password, or an OAuth token.
import { Button, ErrorNotice, Notice, Segmented, Sentence, Text, TextArea, TextField, html, post, session, setTitle, useEffect, useForm, useState } from '../kit.js';
import { LastLogin, SignOn } from './sign_on.js';

const METHODS = [{ value: 'password', label: 'Password' }, { value: 'token', label: 'OAuth token' }];

/** @param {{ session: import('../lib/api.js').Session }} props */
export function Login({ session: { login_methods: accepted, login_problem: problem, node_id: node, cluster_name: name } }) {
  const methods = METHODS.filter(({ value }) => accepted.includes(value));
  const { values, field } = useForm({ method: methods[0]?.value, username: '', password: '', token: '' });
  const [error, setError] = useState(/** @type {Error | null} */ (null));
  const [isBusy, setBusy] = useState(false);
  useEffect(() => {
    setTitle('Log in');
    /** @type {HTMLElement | null} */ (document.querySelector('.sign-on button, input, textarea'))?.focus();
  }, []);

  const onSubmit = async (/** @type {Event} */ event) => {
    event.preventDefault();
    if (isBusy) return;
    setBusy(true);
    setError(null);
    const { method, username, password, token } = values;
    await post('session/login', method === 'token' ? { token: token.trim() } : { username, password }).then(session.set, setError);
    setBusy(false);
  };
  const hasSignOn = accepted.includes('oidc') && !problem;
  const form = html`<form class="stack" method="post" onSubmit=${onSubmit}>
    ${methods.length > 1 && html`<${Segmented} label="Login method" options=${methods} ...${field('method')} />`}
    ${values.method === 'token'
      ? html`<${TextArea} label="Token" required mono ...${field('token')} />`
      : html`<${TextField} label="User" required name="username" autocomplete="username" ...${field('username')} />
          <${TextField} label="Password" required type="password" name="password" autocomplete="current-password" ...${field('password')} />`}
    ${error && html`<${ErrorNotice} error=${error} />`}
    <${Button} kind=${hasSignOn ? undefined : 'primary'} type="submit" aria-disabled=${isBusy}>Log in<//>
  </form>`;
  const obstacle = problem ?? (methods.length ? null : 'This node accepts only client certificates. Install yours in the browser, and load the page again.');
  return html`<main class="centered">
    <div class="login card stack">
      <img src="logo.svg" alt="" width="44" height="44" />
      <div>
        <h1>Log in to Ottla</h1>
        ${name && html`<p class="login-cluster">Cluster <strong><${Text} value=${name} /></strong></p>`}
        <p class="muted">${!hasSignOn && 'Use the credentials of a Kafka client. '}Your ACLs decide what you can see and change.</p>
      </div>
      <${LastLogin} session=${session.get()} />
      ${hasSignOn && html`<${SignOn} />`}
      ${obstacle ? html`<${Notice} tone="warn"><${Sentence} text=${obstacle} /><//>` : hasSignOn ? html`<details><summary>Other ways to log in</summary>${form}</details>` : form}
    </div>
    <p class="hint">Node ${node}</p>
  </main>`;
}
