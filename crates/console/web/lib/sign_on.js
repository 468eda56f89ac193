// Single sign-on by OpenID Connect. The provider redirects back to this page, and each tab keeps its own login under way,
// so it does not matter which node or which path serves the two steps.
import { ApiError, post } from './api.js';
import { createStore } from './store.js';

/** Why the last single sign-on has failed. */
export const signOnError = createStore(/** @type {Error | null} */ (null));

const storageKey = (/** @type {string} */ state) => `ottla-sign-on-${state}`;
const pageUrl = () => new URL('.', location.href).href;

/** Leaves the page for the identity provider. */
export async function beginSignOn() {
  const { url, state, verifier } = await post('session/oidc/begin', { redirect_uri: pageUrl() });
  sessionStorage.setItem(storageKey(state), JSON.stringify({ verifier, view: location.hash }));
  location.assign(url);
}

/** Logs in if the provider has redirected to this page, and opens the view that the user had asked for. */
export async function finishSignOn() {
  const { state, code, error, error_description: description } = Object.fromEntries(new URLSearchParams(location.search));
  if (!state || !(code || error)) return;
  history.replaceState(null, '', location.pathname);
  const { verifier, view } = JSON.parse(sessionStorage.getItem(storageKey(state)) ?? '{}');
  sessionStorage.removeItem(storageKey(state));
  // Anybody can make a link with a code or an error, so neither is used without a known state.
  if (!verifier) throw new ApiError(401, { message: 'this login has not begun in this tab, or was used already', remedy: 'log in again' });
  if (view) location.replace(view);
  if (error) throw new ApiError(401, { message: `the identity provider has refused the login: ${description ? `${description} (${error})` : error}` });
  await post('session/oidc/finish', { code, verifier, redirect_uri: pageUrl() });
}
