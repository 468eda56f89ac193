// Single sign-on in a browser, for `operations/http_sign_on.py`. One nginx has two brokers at /prod/, and another cluster at /staging/.
import assert from 'node:assert/strict';
import { Tab, given, require } from './tab.js';

const FLAGS = ['--disable-gpu', '--disable-quic', '--disable-background-networking', '--disable-component-update', '--disable-sync'];
const BUTTON = 'Log in with single sign-on';

const browser = await require('playwright-core').chromium.launch({ executablePath: given.chromium, args: FLAGS });
const prod = await Tab.create(browser, `${given.site}/prod/`, null);
const context = prod.page.context();
const [second, staging] = [new Tab(await context.newPage(), prod.url), new Tab(await context.newPage(), `${given.site}/staging/`)];
const tabs = [prod, second, staging];
for (const tab of tabs) tab.allow(401, 403);

async function signIn(tab, name) {
  await tab.page.getByLabel('Name').fill(name);
  await tab.click('Sign in');
}

try {
  // A link from a stranger neither logs in nor puts its text on the page.
  await prod.page.goto(`${prod.url}?state=guess&error=denied&error_description=call+this+number`);
  await prod.see('has not begun in this tab');
  assert.doesNotMatch(await prod.main.innerText(), /this number/);

  await prod.open('topics', { filter: 'l' });
  await prod.click(BUTTON);
  await prod.click('Cancel');
  await prod.see('the user has cancelled (access_denied)');
  await prod.check('sign-on');

  // Two tabs are at the provider at once, and each returns to its own view.
  await second.open('topic', { name: 'letters' });
  for (const tab of [prod, second]) await tab.click(BUTTON).then(() => tab.page.getByLabel('Name').waitFor());
  await signIn(prod, 'alice');
  await prod.row('letters').waitFor();
  assert.equal(prod.page.url(), `${prod.url}#/topics?filter=l`);
  assert.equal(await prod.row('salaries').count(), 0);
  await prod.see('alice@example.com');
  await signIn(second, 'alice');
  await second.page.getByRole('heading', { level: 1, name: 'letters' }).waitFor();
  await second.reset().then((errors) => assert.deepEqual(errors, []));

  await staging.open('topics');
  await staging.click(BUTTON);
  await staging.row('drafts').waitFor();
  const cookies = (await context.cookies()).filter(({ name }) => name.startsWith('ottla'));
  assert.deepEqual(cookies.map(({ path }) => path).sort(), ['/prod/api/v1', '/staging/api/v1']);
  const nodes = new Set();
  for (let request = 0; request < 8; request++) {
    const { json } = await prod.api('session');
    assert.equal(json.principal, 'User:alice@example.com');
    nodes.add(json.node_id);
  }
  assert.equal(nodes.size, 2);

  await staging.api('session/logout', {});
  await staging.see('Your login has ended');
  await prod.page.reload();
  await prod.click('Log out');
  await prod.see('You have logged out of the console');
  await prod.check('logged-out');
  await prod.page.getByRole('link', { name: 'Log out at the identity provider too' }).click();
  await prod.click('Sign out');
  await prod.see('Signed out');
  await staging.click(BUTTON);
  await signIn(staging, 'bob');
  await staging.see('bob@example.com');
  assert.deepEqual(tabs.flatMap((tab) => tab.errors), []);
} catch (error) {
  for (const { page } of tabs) console.error(`${page.url()} shows: ${await page.locator('body').innerText()}`);
  throw error;
} finally {
  await browser.close();
}
