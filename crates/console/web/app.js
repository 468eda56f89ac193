// The console's entry point. It asks the node who the user is, and then shows the login form or the screens.
import { render } from './vendor/preact.js';
import { ErrorNotice, Loading, html, refresh, session, useEffect, useState } from './kit.js';
import { loadSession, unreachable } from './lib/api.js';
import { finishSignOn, signOnError } from './lib/sign_on.js';
import { Frame } from './shell/frame.js';
import { Login } from './shell/login.js';

const RECONNECT_INTERVAL_MS = 2000;

function App() {
  const [current, isUnreachable] = [session.use(), unreachable.use()];
  const [error, setError] = useState(/** @type {import('./lib/api.js').ApiError | null} */ (null));
  useEffect(() => void finishSignOn().catch(signOnError.set).then(loadSession).catch(setError), []);
  const isWaiting = isUnreachable || (!current && !!error);
  useEffect(() => {
    if (!isWaiting) return undefined;
    const timer = setInterval(() => document.hidden || loadSession().then(refresh, setError), RECONNECT_INTERVAL_MS);
    return () => clearInterval(timer);
  }, [isWaiting]);

  if (current?.principal) return html`<${Frame} key=${current.principal} session=${current} isUnreachable=${isUnreachable} />`;
  if (current) return html`<${Login} session=${current} />`;
  return html`<main class="centered">${error ? html`<${ErrorNotice} error=${error} />` : html`<${Loading} />`}</main>`;
}

render(html`<${App} />`, document.body.appendChild(document.createElement('div')));
