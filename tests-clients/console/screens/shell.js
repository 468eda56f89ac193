// What surrounds the screens: login, keyboard, themes, read-only mode, a node that goes away, and a proxy's path prefix.
import assert from 'node:assert/strict';
import { startNode } from '../single_node.js';
import { ATTEMPT_MS, eventually, given, until } from '../tab.js';

const focused = (tab) => tab.page.evaluate(() => document.activeElement.getAttribute('aria-label') ?? document.activeElement.textContent);
const background = (tab) => tab.page.evaluate(() => getComputedStyle(document.body).backgroundColor);

export default {
  async 'a login leads to the view of the link, on any node, and a logout or an ended session to the form'({ newTab }) {
    const tab = await newTab(null, given.consoles[1]);
    const logIn = async (password) => {
      // A new form sets the title and takes the focus a frame late, which would send the password to the other field.
      await until(async () => (await tab.page.title()).startsWith('Log in'), 'the form has the focus');
      await tab.page.getByLabel('User').fill('viewer');
      await tab.page.getByLabel('Password').fill(password);
      await tab.page.keyboard.press('Enter');
    };
    tab.allow(401);
    await tab.open('topics', { filter: 'delayed' });
    await logIn('wrong');
    await tab.page.getByRole('alert').waitFor();
    await tab.see('Cluster flights-production');
    await tab.check('login');
    await logIn(given.password);
    await tab.row('flights.delayed').waitFor();
    assert.equal(await tab.main.getByRole('row').count(), 2);
    assert.deepEqual((await tab.page.context().cookies()).map(({ path }) => path), [new URL('api/v1', tab.url).pathname]);

    await tab.click('Log out');
    await tab.see('Log in to Ottla');
    assert.equal((await tab.api('topics')).status, 401);
    await logIn(given.password);
    await tab.row('flights.delayed').waitFor();
    await tab.page.context().clearCookies();
    await tab.page.keyboard.type('gg');
    await tab.see('Log in to Ottla');
  },

  async 'the keyboard reaches screens, filters, topics and dialogs'({ admin }) {
    const { keyboard } = admin.page;
    await admin.open('overview');
    await keyboard.type('gt');
    await admin.row('airports').waitFor();
    await keyboard.press('Tab');
    assert.equal((await focused(admin)).trim(), 'Create topic');
    await keyboard.press('Enter');
    await admin.dialog.waitFor();
    await keyboard.type('gb');
    assert.equal(await admin.dialog.getByLabel('Name').inputValue(), 'gb');
    await keyboard.press('Escape');
    await admin.dialog.waitFor({ state: 'detached' });
    assert.equal((await focused(admin)).trim(), 'Create topic');

    await keyboard.type('/book');
    await admin.row('airports').waitFor({ state: 'detached' });
    await until(() => admin.page.url().endsWith('#/topics?filter=book'), 'the URL has the filter');

    await keyboard.press('Control+k');
    await admin.dialog.waitFor();
    await eventually(async () => {
      await admin.dialog.getByRole('combobox').fill('');
      await keyboard.type('flight');
      for (const name of ['flight-dashboard', 'flights.delayed']) await admin.see(name, ATTEMPT_MS);
    });
    await admin.check('palette');
    await keyboard.press('ArrowDown');
    await keyboard.press('Enter');
    await admin.page.getByRole('heading', { level: 1, name: 'flights.delayed' }).waitFor();
    await admin.page.goBack();
    await admin.row('bookings').waitFor();
    assert.equal(await admin.page.getByRole('searchbox').inputValue(), 'book');
  },

  async 'the page works below the path of a proxy, and remembers its theme'({ newTab }) {
    const tab = await newTab('viewer');
    const outside = [];
    await tab.page.route('**', (route) => {
      const url = route.request().url();
      if (!url.includes('/kafka/console/')) outside.push(url);
      return route.fallback({ url: url.replace('/kafka/console/', '/') });
    });
    tab.url += 'kafka/console/';
    await tab.open('topics');
    const light = await background(tab);
    await tab.click('Use the dark theme');
    await tab.page.reload();
    await tab.row('flights.delayed').waitFor();
    assert.notEqual(await background(tab), light);
    assert.deepEqual(outside, []);
  },

  async 'a hidden tab does not poll'({ newTab }) {
    const tab = await newTab('admin');
    const { page } = tab;
    await page.clock.install();
    await tab.open('topics');
    const setHidden = (hidden) => page.evaluate((value) => {
      Object.defineProperty(document, 'hidden', { value, configurable: true });
      document.dispatchEvent(new Event('visibilitychange'));
    }, hidden);
    await setHidden(true);
    await tab.loaded();
    await page.evaluate(() => {
      const original = window.fetch;
      window.requests = 0;
      window.fetch = (...args) => ++window.requests && original(...args);
    });
    await page.clock.fastForward(15_000);
    assert.equal(await page.evaluate('requests'), 0);
    await setHidden(false);
    await until(() => page.evaluate('requests'), 'the visible tab polls');
  },

  async 'a read-only console offers no writes, and says when its node is away'(context) {
    const node = await startNode(context, { 'ottla.console.read.only': true });
    const tab = await context.newTab(null, node.url);
    await tab.open('topics');
    await tab.see('Read-only');
    assert.ok(await tab.page.getByRole('button', { name: 'Create topic' }).isDisabled());
    assert.equal(await tab.page.getByRole('button', { name: 'Log out' }).count(), 0);

    tab.allow(0);
    await node.kill();
    await tab.page.keyboard.type('/a');
    await tab.see('Node 1 does not respond');
    await node.start();
    await tab.see('Nothing matches the filter');
    assert.equal(await tab.page.getByText('does not respond').count(), 0);
  },

  async 'the checks of these tests notice what they are meant to'({ admin }) {
    await admin.open('none');
    await admin.page.evaluate(() => {
      const faulty = document.querySelector('main').appendChild(document.createElement('p'));
      Object.assign(faulty, { id: 'faulty', textContent: 'NaN' }).style.cssText = 'width: 600px; color: light-dark(black, #222)';
      faulty.append(document.createElement('button'));
      setTimeout(() => (faulty.innerHTML = '<b>markup</b>'));
    });
    await admin.check('faulty');
    await admin.page.evaluate(() => document.querySelector('#faulty').remove());
    const errors = admin.errors.splice(0).join('\n');
    for (const finding of [/light: button-name/, /dark: color-contrast/, /narrow: the page scrolls sideways/, /has the text.*NaN/, /TrustedHTML/]) {
      assert.match(errors, finding);
    }
  },

  async 'numbers keep every digit, and sizes, durations and times have their units'({ admin }) {
    await admin.open('none');
    const cases = [
      ['formatInteger', '9223372036854775807', '9,223,372,036,854,775,807'],
      ['formatInteger', null, '–'],
      ['formatCompact', 999.7, '1k'],
      ['formatBytes', '1023', '1023 B'],
      ['formatBytes', 1536, '1.5 KiB'],
      ['formatDuration', 0.254, '0.25 ms'],
      ['formatDuration', 59_990, '1 min'],
      ['formatDuration', 3_660_000, '1 h 1 min'],
      ['formatDuration', '604800000', '7 d'],
      ['formatTime', '1000', '1970-01-01 00:00:01'],
      ['formatTime', '9223372036854775807', '9223372036854775807'],
    ];
    const shown = await admin.page.evaluate(async (all) => {
      const formats = await import(new URL('lib/format.js', location.href).href);
      return all.map(([name, value]) => formats[name](value));
    }, cases);
    assert.deepEqual(shown, cases.map(([, , expected]) => expected));
  },
};
