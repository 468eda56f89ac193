// A browser tab with the console, for a test to drive. It notes every error in the browser's console, every violation of
// the CSP and every `alert`, and each of them fails the test.
import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';

export const given = JSON.parse(process.env.CONSOLE_TESTS);
export const require = createRequire(`${given.modules}/`);

/** The name of a group, a client id, a key and a header in `traffic.py`, and how the page must show it. */
export const ODD = '<img src=x onerror=alert(1)>/..\u202e\u0007"';
export const ODD_SHOWN = String.raw`<img src=x onerror=alert(1)>/..\u202e\u0007"`;

/** How long a test waits for something that must happen. It is generous, because the machine may be busy. */
const TIMEOUT_MS = 90_000;
/** How long one attempt of `eventually` waits for a text that the page loads only once. */
export const ATTEMPT_MS = 20_000;
/** The console responds with this status if a broker is slow, and the page shows that until its next poll. */
const UNAVAILABLE = 503;
const WIDE = { width: 1360, height: 860 };
const NARROW = { width: 400, height: 800 };
const AXE = readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8');

/** Calls `condition` until it returns something true, and returns that. `what` completes "waited until ...". */
export async function until(condition, what) {
  const deadline = Date.now() + TIMEOUT_MS;
  for (;;) {
    const result = await condition();
    if (result) return result;
    assert.ok(Date.now() < deadline, `waited in vain until ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
}

/** Repeats reads with their assertions until these hold. The console leaves out what a broker does not tell it in time. */
export async function eventually(check) {
  const deadline = Date.now() + TIMEOUT_MS;
  for (;;) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() >= deadline) throw error;
    }
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
}

/** Serves the page's files from the checkout, with the headers that the node sends. */
async function serveCheckout(context, url) {
  const { headers } = await fetch(url);
  await context.route((wanted) => !wanted.pathname.includes('/api/'), (route) => {
    const path = join(given.checkout, new URL(route.request().url()).pathname.replace(/\/$/, '/index.html'));
    if (!existsSync(path)) return route.fulfill({ status: 404 });
    return route.fulfill({ path, headers: { 'content-security-policy': headers.get('content-security-policy') } });
  });
}

export class Tab {
  /** What has gone wrong since the test began. */
  errors = [];
  #allowed = new Set();

  /** `user` is logged in, unless it is null. */
  static async create(browser, url, user, timezoneId = 'UTC') {
    const context = await browser.newContext({
      viewport: WIDE, colorScheme: 'light', reducedMotion: 'reduce', locale: 'en-US', timezoneId,
      permissions: ['clipboard-read', 'clipboard-write'],
    });
    context.setDefaultTimeout(TIMEOUT_MS);
    if (given.checkout) await serveCheckout(context, url);
    if (user) {
      const response = await context.request.post(`${url}api/v1/session/login`, { data: { username: user, password: given.password } });
      assert.equal(response.status(), 200, await response.text());
    }
    return new Tab(await context.newPage(), url);
  }

  constructor(page, url) {
    /** Playwright's page, and its locators of the screen and of the open dialog. */
    Object.assign(this, { page, url, main: page.getByRole('main'), dialog: page.getByRole('dialog') });
    page.on('pageerror', (error) => this.errors.push(error.stack ?? String(error)));
    page.on('dialog', (dialog) => this.errors.push(`a script has opened a dialog: ${dialog.message()}`) && dialog.dismiss());
    page.on('console', (message) => {
      if (message.type() !== 'error') return;
      const failure = /^Failed to load resource: .*?(\b\d{3}\b|net::)/.exec(message.text())?.[1];
      const status = failure === 'net::' ? 0 : Number(failure);
      if (status !== UNAVAILABLE && !this.#allowed.has(status)) this.errors.push(`${message.text()} (${message.location().url})`);
    });
  }

  /** Chromium logs each failed request as an error. This allows these HTTP statuses (0: no response) until the test ends. */
  allow(...statuses) {
    for (const status of statuses) this.#allowed.add(status);
  }

  /** Leaves the screen, so that it neither polls during other tests nor keeps any state. */
  async reset() {
    if (this.page.url() !== 'about:blank') await this.#setHash('#/none');
    this.#allowed.clear();
    return this.errors.splice(0);
  }

  #setHash(hash) {
    return this.page.evaluate((next) => new Promise((resolve) => {
      if (location.hash === next) resolve();
      addEventListener('hashchange', () => setTimeout(resolve), { once: true });
      location.hash = next;
    }), hash);
  }

  /** Opens a screen, as in `open('topic', { name: 'flights' })`, and waits until it has loaded. */
  async open(screen, params = {}) {
    const hash = `#/${screen}?${new URLSearchParams(params)}`.replace(/\?$/, '');
    if (this.page.url() === 'about:blank') await this.page.goto(this.url + hash);
    else await this.#setHash('#/none').then(() => this.#setHash(hash));
    await this.loaded();
  }

  /** Opens a screen that loads its data only once, as often as it takes until every broker has responded in time. */
  async openWhole(screen, params = {}) {
    await eventually(async () => {
      await this.open(screen, params);
      assert.doesNotMatch(await this.main.innerText(), /does not respond|could not be read in time|This could not be loaded/);
    });
  }

  async loaded() {
    await this.page.locator('body:has(h1):not(:has([aria-busy=true]))').waitFor();
  }

  /** Waits until a text or a regular expression is visible, in the open dialog if there is one. */
  async see(text, timeout = TIMEOUT_MS) {
    await this.page.locator('dialog[open], body:not(:has(dialog[open]))').getByText(text).filter({ visible: true }).first().waitFor({ timeout });
  }

  /** The rows of tables that contain a text. */
  row(text) {
    return this.main.getByRole('row').filter({ hasText: text });
  }

  /** Clicks the button with this name, in the open dialog if there is one. */
  async click(name, within = this.page.locator('dialog[open], body:not(:has(dialog[open]))')) {
    await within.getByRole('button', { name, exact: true }).first().click();
  }

  /** Waits until the button with this name is disabled for lack of a permission, such as "Delete on the topic". */
  async seeDenied(name, permission) {
    const button = this.main.getByRole('button', { name, exact: true, disabled: true }).and(this.main.getByTitle(`This needs ${permission}.`));
    // The page asks for the permissions only once, and leaves its buttons enabled if a broker is slow.
    await eventually(() => button.first().waitFor({ timeout: ATTEMPT_MS }).catch(async (error) => {
      await this.page.reload();
      throw error;
    }));
  }

  /** Fills the open dialog's fields by their labels, and waits for the dry run. Returns the command, or null after an error. */
  async preview(fields = {}) {
    await this.dialog.waitFor();
    for (const [label, value] of Object.entries(fields)) {
      const field = this.dialog.getByLabel(label, { exact: true });
      if (typeof value === 'boolean') await field.setChecked(value);
      else if (await field.evaluate((element) => element.matches('select'))) await field.selectOption(value);
      else await field.fill(value);
    }
    const submit = this.dialog.locator('[type=submit]');
    if ((await submit.textContent()) === 'Preview') await submit.click();
    await this.dialog.locator('form[aria-busy=false] :is(.outcome, [role=alert])').first().waitFor();
    const [command] = await this.dialog.locator('.outcome .command code').allTextContents();
    return command ?? null;
  }

  /**
   * Runs the action whose dry run is shown, and fails unless it succeeds. `name` is typed if the dialog asks for it. A dialog
   * that stays open only for a warning which the dry run lacked is closed, and its text is returned.
   */
  async confirm(name) {
    if (name !== undefined) await this.dialog.getByLabel(/^Type .* to confirm$/s).fill(name);
    const isRun = (response) => response.request().method() === 'POST' && !response.url().includes('dry_run');
    const [response] = await Promise.all([this.page.waitForResponse(isRun), this.dialog.locator('[type=submit]').click()]);
    assert.equal(response.status(), 200, await response.text());
    await this.dialog.locator('[type=submit]').waitFor({ state: 'detached' });

    const hasOnlyClose = (await this.dialog.locator('.dialog-footer button').allInnerTexts()).join() === 'Close';
    if (!hasOnlyClose || !(await response.json()).warnings.length) return '';
    const text = await this.dialog.innerText();
    await this.click('Close');
    return text;
  }

  /** Calls the API as this tab's user, by POST if there is a body. Returns the status and the JSON. */
  async api(path, body) {
    const response = await this.page.request.fetch(`${this.url}api/v1/${path}`, { method: body ? 'POST' : 'GET', data: body });
    return { status: response.status(), json: await response.json() };
  }

  /**
   * Checks the current view with axe-core in both themes, and that it fits 400 px. It takes about a second, so call it once
   * for each different view. `name` is that of the screenshots.
   */
  async check(name) {
    const { page } = this;
    await this.loaded();
    if (!(await page.evaluate('typeof axe === "object"'))) await page.evaluate(AXE);
    const look = async (variant, rules) => {
      await page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))));
      if (given.screenshots) await page.screenshot({ path: join(given.screenshots, `${name}-${variant}.png`), fullPage: !(await this.dialog.count()) });
      const findings = await page.evaluate(async (runOnly) => {
        const { violations } = await window.axe.run({ resultTypes: ['violations'], ...(runOnly && { runOnly }) });
        const found = violations.map(({ id, nodes }) => `${id} in ${nodes.length} places, such as ${nodes[0].html.slice(0, 150)}: ${nodes[0].failureSummary}`);
        for (const element of document.querySelectorAll('html, .dialog-body')) {
          if (element.scrollWidth > element.clientWidth) found.push(`${element.className || 'the page'} scrolls sideways, with ${element.scrollWidth} px`);
        }
        // A template that lacks a field shows one of these, and tsc does not check templates.
        const [slip] = /.{0,30}(\bNaN\b|\bundefined\b|\[object \w+\]|[\u202e\u2066-\u2069]).{0,30}/.exec(document.body.innerText) ?? [];
        return slip ? [...found, `the page has the text ${JSON.stringify(slip)}`] : found;
      }, rules);
      this.errors.push(...findings.map((finding) => `${name}, ${variant}: ${finding}`));
    };
    await look('light');
    await page.emulateMedia({ colorScheme: 'dark' });
    await look('dark', ['color-contrast', 'link-in-text-block']);
    await page.emulateMedia({ colorScheme: 'light' });
    await page.setViewportSize(NARROW);
    await look('narrow', ['button-name', 'link-name', 'scrollable-region-focusable']);
    await page.setViewportSize(WIDE);
  }
}
