// Runs the tests of `screens/` for `browser.py`. A file's default export maps the name of each test to a function, which
// gets the `context` below. The tabs are shared by all tests, since loading the page costs more than most tests.
import { execFile } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { Tab, given, require } from './tab.js';

/** These files run after the others. They move leaders or kill a broker, and a new coordinator lacks a group's history. */
const LAST = ['brokers', 'outage'];
const PAGE_TEXT_MAX = 1500;
const CHROMIUM_FLAGS = ['--disable-gpu', '--disable-quic', '--disable-background-networking', '--disable-component-update', '--disable-sync'];

const browser = await require('playwright-core').chromium.launch({ executablePath: given.chromium, args: CHROMIUM_FLAGS });
// Playwright closes the browser on this signal, but would let the remaining tests run.
process.on('SIGTERM', () => browser.close().finally(() => process.exit(143)));

const shared = {};
for (const user of ['admin', 'viewer', 'guest']) shared[user] = await Tab.create(browser, given.consoles[0], user);
let [tabs, cleanups] = [[], []];

const context = {
  ...shared,
  /** Registers what has to be undone when the test ends, however it ends. */
  defer: (cleanup) => void cleanups.push(cleanup),
  /** A tab for this test alone, logged in as `user` unless that is null. */
  async newTab(user, url = given.consoles[0], timeZone) {
    const tab = await Tab.create(browser, url, user, timeZone);
    tabs.push(tab);
    cleanups.push(() => tab.page.context().close());
    return tab;
  },
  /** Runs a command as a super user, as in `ottla(['produce', 'letters'], 'a\nb\n')`, and returns its output. */
  ottla: (words, input = '') => new Promise((resolve, reject) => {
    const options = { env: { KAFKA_BOOTSTRAP_SERVERS: given.bootstrap } };
    const child = execFile(given.binary, words, options, (error, output) => (error ? reject(error) : resolve(output)));
    child.stdin.on('error', () => {}).end(input);
  }),
  /** `control('kill')` kills broker 3, and `control('start')` starts it and waits for a healthy cluster. */
  async control(action) {
    const response = await fetch(`${given.control}/${action}`, { method: 'POST' });
    if (!response.ok) throw new Error(await response.text());
  },
};

async function passes(name, test) {
  const [started, errors] = [Date.now(), []];
  tabs = Object.values(shared);
  for (const tab of [shared.viewer, shared.guest]) tab.allow(403);
  try {
    await test(context);
  } catch (error) {
    errors.push(String(error.message));
    console.log(`${error.stack}`.replace(/^/gm, '# '));
    for (const [index, { page }] of tabs.entries()) {
      if (/about:blank|#\/none$/.test(page.url())) continue;
      // CI keeps the output, but no screenshot.
      const text = await page.locator('dialog[open], body:not(:has(dialog[open])) main').first().innerText({ timeout: 5000 }).catch(() => '');
      errors.push(`${new URL(page.url()).hash} shows: ${text.slice(0, PAGE_TEXT_MAX)}`);
      await page.screenshot({ path: join(given.screenshots ?? given.home, `failed-${name.replace(/\W+/g, '-').slice(0, 60)}-${index}.png`) }).catch(() => {});
    }
  }
  for (const tab of tabs) errors.push(...(await tab.reset().catch((error) => [error.message])));
  for (const cleanup of cleanups.reverse()) await Promise.resolve().then(cleanup).catch((error) => errors.push(error.message));
  cleanups = [];
  console.log(errors.length ? `not ok - ${name}: ${[...new Set(errors)].join('; ').replace(/\s+/g, ' ')}` : `ok - ${name}`);
  console.log(`# ${((Date.now() - started) / 1000).toFixed(1)} s`);
  return !errors.length;
}

const files = readdirSync(new URL('screens', import.meta.url)).map((file) => file.replace(/\.js$/, ''));
const chosen = given.screens.length ? given.screens : files.sort((a, b) => LAST.indexOf(a) - LAST.indexOf(b) || a.localeCompare(b));
let hasFailed = false;
for (const [screen, word = ''] of chosen.map((choice) => choice.split(':'))) {
  const tests = Object.entries((await import(`./screens/${screen}.js`)).default).filter(([name]) => name.includes(word));
  if (!tests.length) throw new Error(`screens/${screen}.js has no test with "${word}" in its name`);
  for (const [name, test] of tests) hasFailed = !(await passes(`${screen}, ${name}`, test)) || hasFailed;
}
await browser.close();
console.log('all checks done');
process.exit(hasFailed ? 1 : 0);
