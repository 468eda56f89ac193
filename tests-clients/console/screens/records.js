// The screen of a topic's records, and the routes behind it.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createTopic as create } from '../schemas.js';
import { ODD, ODD_SHOWN, given, until } from '../tab.js';

const START_MS = 1_790_000_000_000;
const COUNT = 600;

const open = (tab, name, params = {}) => tab.openWhole('topic', { name, tab: 'records', ...params });
const fill = (tab, label, text) => tab.main.getByLabel(label, { exact: true }).fill(text);
const keys = (tab) => tab.main.locator('.records-key').allInnerTexts();
const command = (tab) => tab.main.locator('.command code').last().innerText();
const descending = (from, count) => Array.from({ length: count }, (_, index) => `k${from - index}`);
const lines = (text) => text.trim().split('\n').map((line) => JSON.parse(line));

/** Writes one record a second, spread over three partitions by their keys. */
async function createFilled(tools, name) {
  await create(tools, name, '--partitions', '3');
  const record = (_, id) => JSON.stringify({ key: `k${id}`, value: `{"id":${id}}`, headers: [{ name: 'tenth', value: `${id % 10}` }], timestamp: START_MS + id * 1000 });
  await tools.ottla(['produce', name, '--format', 'json'], Array.from({ length: COUNT }, record).join('\n'));
}

async function download(tab, link) {
  const [file] = await Promise.all([tab.page.waitForEvent('download'), link.click()]);
  return { name: file.suggestedFilename(), bytes: readFileSync(await file.path()) };
}

export default {
  async 'records are browsed, selected by time, searched and exported'(tools) {
    const { admin, ottla } = tools;
    await createFilled(tools, 'records-read');
    await open(admin, 'records-read');
    assert.deepEqual(await keys(admin), descending(COUNT - 1, 50));
    await admin.click('Load more');
    await admin.see('100 records');
    assert.deepEqual(await keys(admin), descending(COUNT - 1, 100));
    await admin.see(`${COUNT} offsets. Drag`);

    await admin.main.locator('.u-over').scrollIntoViewIfNeeded();
    const box = await admin.main.locator('.u-over').boundingBox();
    await admin.page.mouse.move(box.x + box.width * 0.25, box.y + 20);
    await admin.page.mouse.down();
    await admin.page.mouse.move(box.x + box.width * 0.5, box.y + 20, { steps: 3 });
    await admin.page.mouse.up();
    await until(async () => /^k(29|30)\d$/.test((await keys(admin))[0]), 'the middle of the topic is listed');
    await fill(admin, 'From', '2026-09-21T14:13:30');
    await fill(admin, 'To', '2026-09-21T14:13:33');
    await admin.click('Search');
    await admin.see('3 offsets. Drag');
    await until(async () => `${await keys(admin)}` === 'k12,k11,k10', 'three seconds are listed');
    await admin.click('All times');

    await open(admin, 'records-read', { order: 'oldest', header: 'tenth=3' });
    await fill(admin, 'Fields', 'id >= 570 && id != 583');
    await admin.click('Search');
    await admin.see(`2 records found in 100 % of ${COUNT} offsets`);
    assert.deepEqual(await keys(admin), ['k573', 'k593']);
    assert.equal(await command(admin), "ottla topic search --header tenth=3 --field 'id >= 570 && id != 583' records-read");
    await admin.check('records-search');

    await admin.click('Export');
    const exact = await download(admin, admin.dialog.getByRole('link', { name: 'JSON lines' }));
    const printed = await ottla(['topic', 'search', 'records-read', '-H', 'tenth=3', '-F', 'id >= 570 && id != 583', '-f', 'json']);
    assert.equal(exact.name, 'records-read.jsonl');
    assert.deepEqual(`${exact.bytes}`.trim().split('\n').sort(), printed.trim().split('\n').sort());
    assert.match(`${(await download(admin, admin.dialog.getByRole('link', { name: 'CSV' }))).bytes}`, /^"topic",.*"k573","\{""id"":573\}","tenth=3"/s);
    await admin.click('Close the dialog');

    // A search stops at its limit, and goes on from its cursor without a gap or a repetition.
    await open(admin, 'records-read', { text: '^k[1-2]..$', regex: 1 });
    await admin.see('100 records found');
    await admin.click('Search on');
    await admin.see('200 records found');
    assert.deepEqual((await keys(admin)).sort(), descending(299, 200).sort());

    admin.allow(400);
    await fill(admin, 'Text', 'k(');
    await admin.click('Search');
    await admin.see('unclosed group');
  },

  async 'a search is cancelled, and goes on'({ admin }) {
    // The search is held on its way, since a broker would end it before any click.
    const isSearch = (url) => url.pathname.endsWith('/records/search');
    await open(admin, 'odd-records');
    await admin.page.route(isSearch, () => {});
    await fill(admin, 'Text', 'int64');
    await Promise.all([admin.page.waitForRequest((request) => isSearch(new URL(request.url()))), admin.click('Search')]);
    await Promise.all([admin.page.waitForEvent('requestfailed'), admin.click('Cancel')]);
    await admin.see('Stopped');
    await admin.page.unroute(isSearch);
    await admin.click('Search on');
    await admin.see('1 record found in 100 %');
  },

  async 'odd records stay text, numbers stay exact, and transactions are marked'({ admin }) {
    await open(admin, 'odd-records');
    await admin.see(ODD_SHOWN);
    await admin.row('int64').getByRole('button').click();
    assert.match(await admin.main.getByRole('group', { name: 'Value', exact: true }).innerText(), /\n {2}"\w+": 9007199254740993\b/);
    await admin.check('records-record');
    await admin.click('Hex', admin.main.getByRole('group', { name: 'View of the key' }));
    await admin.see('69 6e 74 36 34');
    await admin.main.getByRole('link', { name: 'Link to this record' }).click();
    await until(async () => (await keys(admin))[0] === 'int64', 'the link leads to the record');
    await admin.see('Send again');
    const csv = await (await admin.page.request.get(`${admin.url}api/v1/records/csv?topic=odd-records`)).text();
    assert.ok(csv.includes(`"'=1+1"`) && csv.includes(ODD_SHOWN.replace('"', '""')) && !csv.includes('\u0007'), csv);

    await open(admin, 'bookings');
    assert.ok((await keys(admin)).every((key) => key.startsWith('committed-')));
    await admin.main.getByLabel('Aborted records and markers').check();
    for (const [text, state] of [['aborted-0', 'Aborted'], ['open-0', 'Pending'], ['of producer', 'Abort marker']]) {
      await admin.row(text).filter({ hasText: state }).first().waitFor();
    }
    await admin.check('records-transactions');
  },

  async 'a record is produced, tailed and sent again unchanged'(tools) {
    const { admin, ottla } = tools;
    await create(tools, 'records-written', '--partitions', '2');
    // The list is loaded once, and the other brokers may learn of the topic later than that of the console.
    const ends = async () => (await admin.api('topic/partitions?topic=records-written')).json.items?.map((it) => it.high_watermark);
    await until(async () => `${await ends()}` === '0,0', 'both leaders serve the topic');
    await open(admin, 'records-written');
    await admin.see('No records to show');
    await admin.click('Live tail');
    await admin.main.getByText('Live', { exact: true }).waitFor();
    assert.equal(await command(admin), 'ottla topic search --offset end --follow records-written');
    await admin.click('Produce');
    assert.equal(
      await admin.preview({ Key: 'first', Value: "it's", Headers: 'a=b', Partition: '1' }),
      String.raw`printf %s '{"key":"first","value":"it'\''s","headers":[{"name":"a","value":"b"}]}' | ottla produce --format json --partition 1 records-written`,
    );
    await admin.check('records-produce');
    await admin.confirm();
    await admin.row('first').waitFor();

    // What arrives during a pause is not lost. This record is cut in the list, and is no text.
    await admin.click('Pause');
    const value = Buffer.alloc(5000, 0xfe);
    const original = { key: `${ODD}\r\n`, value_base64: value.toString('base64'), headers: [{ name: 'a\nb', value_base64: '/w==' }, { name: 'c', value: null }] };
    await ottla(['produce', 'records-written', '--format', 'json'], JSON.stringify(original));
    await admin.click('Resume');
    await admin.row('fe fe fe').getByRole('button').click();
    assert.deepEqual((await download(admin, admin.main.getByRole('link', { name: 'Download the value' }))).bytes, value);
    await admin.click('Send again');
    await admin.preview();
    await admin.confirm();
    const written = lines(await ottla(['consume', 'records-written', '--exit', '--format', 'json'])).filter(({ key }) => key !== 'first');
    assert.deepEqual(written.map(({ key, value_base64, headers }) => ({ key, value_base64, headers })), [original, original]);
  },

  async 'an export that would lack records fails, and wrong arguments are refused'(tools) {
    const { admin, ottla } = tools;
    await create(tools, 'records-costly');
    // The first record fills a response, so the export has begun when it comes to the one that must be skipped.
    await ottla(['produce', 'records-costly'], `word${' '.repeat(300_000)}\nü${' a'.repeat(400_000)}\n`);
    const costly = new URLSearchParams({ topic: 'records-costly', regex: String.raw`\b[a-z]{4,40}\b` });
    const exported = admin.page.request.get(`${admin.url}api/v1/records/jsonl?${costly}`);
    // With its defaults nginx speaks HTTP/1.0 to the node, where a transfer cannot fail.
    if (given.nginx) assert.match(await (await exported).text(), /\nERROR: this export is incomplete: .*\n?$/);
    else await assert.rejects(exported, /aborted|hang up|ECONNRESET/);
    const searched = lines(await (await admin.page.request.get(`${admin.url}api/v1/records/search?${costly}`)).text());
    assert.match(searched.flatMap(({ warnings }) => warnings).join(), /offset 1 was skipped, because the conditions would take too long/);
    for (const [path, status] of [
      ['records?topic=records-absent', 404], ['records?topic=flights&partition=12', 404], ['records?topic=flights&cursor=x', 400],
      ['records?topic=flights&limit=1001', 400], ['records/tail?topic=flights&offset=1', 400], ['records/search?topic=flights&field=a%3D', 400],
      ['records/payload?topic=records-costly&partition=0&offset=0&part=key', 404],
      ['records/histogram?topic=flights&since_ms=-9223372036854775808&until_ms=9223372036854775807', 200],
    ]) assert.equal((await admin.api(path)).status, status, path);
    assert.equal((await admin.api('records/produce', { topic: 'records-absent', value: 'x' })).status, 404);
    assert.equal((await admin.api('records/produce?dry_run=true', { topic: '__consumer_offsets', value: 'x' })).status, 400);
  },

  async 'reading needs Read, and producing needs Write'({ viewer, ottla, defer }) {
    await open(viewer, 'flights');
    assert.equal((await keys(viewer)).length, 50);
    await viewer.seeDenied('Produce', 'Write on the topic');
    assert.equal((await viewer.api('records/produce', { topic: 'flights', value: 'forbidden' })).status, 403);

    const acl = ['--allow', 'viewer', '--operation', 'describe', '--topic', 'odd-records'];
    await ottla(['acl', 'add', ...acl]);
    defer(() => ottla(['acl', 'remove', ...acl, '--yes']));
    await until(async () => (await viewer.api('records/histogram?topic=odd-records')).status === 200, 'Describe is allowed');
    await viewer.open('topic', { name: 'odd-records' });
    await viewer.see('Groups that read it');
    await viewer.open('topic', { name: 'odd-records', tab: 'records' });
    await viewer.see('You are not authorized to see this');
    const place = '&partition=0&offset=0';
    for (const [route, more] of [['search', ''], ['tail', ''], ['csv', ''], ['jsonl', ''], ['one', place], ['payload', `${place}&part=value`]]) {
      assert.equal((await viewer.api(`records/${route}?topic=odd-records${more}`)).status, 403, route);
    }
  },
};
