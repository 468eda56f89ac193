// The list of topics, one topic, and every change of a topic.
import assert from 'node:assert/strict';
import { ODD, ODD_SHOWN, eventually, until } from '../tab.js';

const names = (tab) => tab.main.locator('tbody a.name').allTextContents();
const described = async (ottla, topic) => JSON.parse(await ottla(['topic', 'describe', topic, '-o', 'json']))[0];
const exists = async (ottla, topic) => (await ottla(['topic', 'list'])).includes(topic);

async function ownTopic({ ottla, defer }, topic, ...flags) {
  await ottla(['topic', 'create', topic, ...flags]);
  defer(() => ottla(['topic', 'delete', '--yes', '--if-exists', topic]));
}

export default {
  async 'the list has size, rate, retention and lag, and is filtered and sorted by the server'({ admin }) {
    await admin.open('topics');
    await admin.row(/^flights\s*12 × 3[\d,]+[\d.]+ [KM]iB[1-9][\d.]* (Ki)?B\/s.*3 d\d.*(min|h)/).waitFor();
    await admin.row(/^airports\s*3 × 33,376.*Compacted/).waitFor();
    await admin.row(/^bookings.*Forever/).waitFor();
    await admin.check('topics');
    await admin.click('Size');
    await until(async () => (await names(admin))[0] === 'flights', 'the largest topic is first');
    assert.ok(!(await names(admin)).includes('__consumer_offsets'));
    await admin.main.getByLabel('Internal topics').check();
    await admin.main.getByRole('searchbox').fill('OFFSETS');
    await until(async () => String(await names(admin)) === '__consumer_offsets', 'only the internal topic is listed');
  },

  async 'a topic shows its charts, readers, writers, partitions and configuration'({ admin }) {
    await admin.open('topic', { name: 'flights' });
    await admin.main.getByRole('button', { name: 'Live tail' }).waitFor();
    await admin.main.getByRole('link', { name: 'Activity' }).click();
    await admin.row('flight-ingest').waitFor();
    await admin.row(/nightly-report.*Empty/).waitFor();
    await eventually(async () => assert.equal(await admin.main.locator('canvas').count(), 2));
    await admin.check('topic');
    await admin.main.getByRole('link', { name: 'Partitions' }).click();
    await admin.row(/^11Broker \d epoch \d+[123]{3}0[\d,]+ ?[\d.]* [KM]iB$/).waitFor();
    await admin.check('topic-partitions');
    await admin.main.getByRole('link', { name: 'Configuration' }).click();
    await admin.row(/^retention\.ms.*2592000003 dThis topic/).waitFor();
    await admin.row(/^segment\.bytes.*1 GiBDefault/).waitFor();
    await admin.main.getByRole('searchbox').fill('retention');
    await admin.row('segment.bytes').waitFor({ state: 'detached' });
    await admin.check('topic-configuration');
  },

  async 'a topic is created after its dry run, and bad input is explained'({ admin, ottla, defer }) {
    defer(() => ottla(['topic', 'delete', '--yes', '--if-exists', 'topics-new']));
    admin.allow(400);
    await admin.open('topics');
    await admin.click('Create topic');
    assert.equal(await admin.preview({ Name: ODD }), null);
    await admin.see(ODD_SHOWN);
    assert.equal(await admin.preview({ Name: 'topics-new', 'Further configs': 'segment.ms' }), null);
    await admin.see('is not of the form key=value');
    assert.equal(await admin.preview({ 'Further configs': 'segment.ms = 60000', 'Replication factor': '4' }), null);
    await admin.see('INVALID_REPLICATION_FACTOR');
    const command = await admin.preview({ Partitions: '60', 'Replication factor': '1', Retention: '1 day' });
    assert.equal(command, 'ottla topic create --partitions 60 --replicas 1 --config retention.ms=86400000 --config segment.ms=60000 topics-new');
    // The second half of a double click on Preview must not run the request.
    await admin.dialog.locator('[type=submit]').dispatchEvent('click', { detail: 2 });
    await admin.click('Copy the command');
    assert.equal(await admin.page.evaluate(() => navigator.clipboard.readText()), command);
    await admin.check('topic-create');
    assert.ok(!(await exists(ottla, 'topics-new')));
    await admin.confirm();
    await admin.main.getByRole('link', { name: 'Partitions' }).click();
    await admin.click('Next page');
    await admin.see('51–60 of 60');
    assert.equal((await described(ottla, 'topics-new')).configs['segment.ms'], '60000');
  },

  async 'a config is changed and reset, and partitions are added'(context) {
    const { admin, ottla } = context;
    await ownTopic(context, 'topics-changed', '-p', '1');
    const retention = async () => (await described(ottla, 'topics-changed')).configs['retention.ms'];
    await admin.open('topic', { name: 'topics-changed', tab: 'configuration', filter: 'retention.ms' });
    await admin.click('Change retention.ms');
    assert.equal(await admin.preview({ Value: '3600000' }), 'ottla topic alter --set retention.ms=3600000 topics-changed');
    await admin.see('Records beyond the new limit will be deleted');
    assert.equal(await retention(), undefined);
    await admin.confirm();
    await until(async () => (await retention()) === '3600000', 'the config is set');
    await admin.click('Reset retention.ms');
    assert.equal(await admin.preview(), 'ottla topic alter --delete retention.ms topics-changed');
    await admin.see("If the broker's default is lower");
    await admin.confirm();
    await until(async () => (await retention()) === undefined, 'the config is reset');

    await admin.click('Add partitions');
    assert.equal(await admin.preview({ 'New number of partitions': '3' }), 'ottla topic add-partitions --total 3 topics-changed');
    assert.equal((await described(ottla, 'topics-changed')).partitions.length, 1);
    await admin.confirm();
    await admin.main.getByRole('link', { name: /^Partitions ?3$/ }).waitFor();
  },

  async 'only the records that the dry run has counted are deleted'(context) {
    const { admin, ottla } = context;
    await ownTopic(context, 'topics-trimmed', '-p', '1');
    const records = () => ottla(['consume', 'topics-trimmed', '-o', ':end', '-f', '%v']);
    await ottla(['produce', 'topics-trimmed'], 'a\nb\nc\n');
    await admin.open('topic', { name: 'topics-trimmed', tab: 'partitions' });
    await admin.click('Delete records');
    assert.equal(await admin.preview({ Time: '2001-01-01T00:00' }), 'ottla topic trim --to @978307200000 topics-trimmed');
    await admin.see('Delete nothing');
    const command = await admin.preview({ 'What to delete': 'offset', Offset: '1', Partitions: '0' });
    assert.equal(command, 'ottla topic trim --to 1 --partition 0 topics-trimmed');
    await admin.confirm('topics-trimmed');
    assert.equal(await records(), 'bc');

    await admin.click('Delete records');
    await admin.preview({ 'What to delete': 'end' });
    await admin.see('Delete 2 offsets');
    await admin.see('Up to 2 records will be deleted');
    await ottla(['produce', 'topics-trimmed'], 'd\n');
    await admin.confirm('topics-trimmed');
    assert.equal(await records(), 'd');

    const trim = { topic: 'topics-trimmed', to: 'end' };
    const { details } = (await admin.api('topic/trim?dry_run=true', trim)).json;
    // The screen still polls the topic.
    admin.allow(404);
    await ottla(['topic', 'delete', 'topics-trimmed', '--yes']);
    await ottla(['topic', 'create', 'topics-trimmed', '-p', '1']);
    await ottla(['produce', 'topics-trimmed'], 'e\n');
    assert.equal((await admin.api('topic/trim', { ...trim, ...details })).status, 409);
    assert.equal(await records(), 'e');
  },

  async 'a long name leaves room for the last column of the list'(context) {
    const { admin } = context;
    await ownTopic(context, `topics-${'x'.repeat(200)}`, '-p', '1');
    await admin.open('topics');
    await admin.see('topics-xxx');
    const hidden = await admin.main.getByRole('group', { name: 'Topics' }).evaluate((list) => list.scrollWidth - list.clientWidth);
    assert.equal(hidden, 0, `${hidden} px of the list are hidden`);
  },

  async 'a topic is deleted once its name is typed, but not a newer one of that name'(context) {
    const { admin, ottla } = context;
    await ownTopic(context, 'topics-deleted', '-p', '1');
    await ottla(['produce', 'topics-deleted'], 'a\nb\nc\n');
    admin.allow(404, 409);
    await admin.open('topic', { name: 'topics-deleted', tab: 'partitions' });
    await admin.click('Delete the topic');
    assert.equal(await admin.preview(), 'ottla topic delete topics-deleted');
    await admin.see('Up to 3 records will be deleted');
    await admin.dialog.getByLabel(/to confirm/).fill('topics');
    await admin.page.keyboard.press('Enter');
    await ottla(['topic', 'delete', '--yes', 'topics-deleted']);
    await ottla(['topic', 'create', 'topics-deleted']);
    await admin.dialog.getByLabel(/to confirm/).fill('topics-deleted');
    await admin.click('Delete');
    await admin.see('created again since the dry run');
    await admin.click('Try again');
    await admin.preview();
    await admin.confirm('topics-deleted');
    await admin.row('airports').waitFor();
    await until(async () => !(await exists(ottla, 'topics-deleted')), 'the topic is gone');
    await admin.open('topic', { name: 'topics-deleted' });
    await admin.see('Not found');
  },

  async 'writes that cannot work are refused in their dry run'({ admin }) {
    const refusals = [
      ['trim', { topic: 'airports', to: 'end' }, 409, /is compacted/],
      ['trim', { topic: 'odd-records', to: { offset: '-1' } }, 400, /negative/],
      ['trim', { topic: 'odd-records', to: { offset: '9223372036854775807' } }, 404, /has no offset 9223372036854775807/],
      ['trim', { topic: 'odd-records', to: 'end', partitions: [1] }, 404, /has no partition 1/],
      ['delete', { topic: '__consumer_offsets' }, 400, /internal topic/],
      ['add-partitions', { topic: '__consumer_offsets', total: 99 }, 400, /internal topic/],
      ['add-partitions', { topic: 'flights', total: 2 }, 400, /INVALID_PARTITIONS/],
      ['alter', { topic: 'flights', set: { 'retention.ms': 'soon' } }, 400, /retention\.ms/],
      ['alter', { topic: 'flights' }, 400, /changes nothing/],
      ['create', { topic: 'flights' }, 409, /TOPIC_ALREADY_EXISTS/],
      ['create', { topic: 'a', partitions: -1 }, 400, /less than 1/],
      ['create', { topic: 'a'.repeat(40_000) }, 409, /too long/],
    ];
    for (const [action, body, status, message] of refusals) {
      const response = await admin.api(`topic/${action}?dry_run=true`, body);
      assert.equal(response.status, status, response.json.message?.slice(0, 200));
      assert.match(response.json.message, message);
    }
  },

  async 'users see only the topics of their ACLs, and every change is denied'({ viewer, guest, ottla }) {
    await guest.open('topics');
    await guest.see('No topics');
    await guest.open('topic', { name: 'flights' });
    await guest.see('You are not authorized to see this');
    await viewer.open('topics');
    assert.deepEqual(await names(viewer), ['flights', 'flights.delayed']);

    await viewer.click('Create topic');
    assert.equal(await viewer.preview({ Name: 'flights.new' }), null);
    await viewer.see('TOPIC_AUTHORIZATION_FAILED');
    await viewer.click('Cancel');
    await viewer.open('topic', { name: 'flights', tab: 'activity' });
    await viewer.row('flight-dashboard').waitFor();
    await viewer.open('topic', { name: 'flights', tab: 'configuration', filter: 'retention.ms' });
    await viewer.seeDenied('Change retention.ms', 'AlterConfigs on the topic');
    await viewer.seeDenied('Reset retention.ms', 'AlterConfigs on the topic');
    await viewer.seeDenied('Add partitions', 'Alter on the topic');
    await viewer.seeDenied('Delete records', 'Delete on the topic');
    await viewer.seeDenied('Delete the topic', 'Delete on the topic');

    // The broker denies the writes themselves, and their dry runs.
    const writes = { create: {}, alter: { set: { 'retention.ms': '1' } }, 'add-partitions': { total: 13 }, trim: { to: 'end' }, delete: {} };
    for (const [action, body] of Object.entries(writes)) {
      const request = { topic: action === 'create' ? 'flights.new' : 'flights', ...body };
      for (const query of ['?dry_run=true', '']) assert.equal((await viewer.api(`topic/${action}${query}`, request)).status, 403, action + query);
    }
    assert.equal((await described(ottla, 'flights')).partitions.length, 12);
  },
};
