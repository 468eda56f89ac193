// The list of groups, one group, and the actions on a group.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { ODD, ODD_SHOWN, eventually, given, until } from '../tab.js';

const OWN = 'groups-own/..';
const FIRST_MS = Date.UTC(2024, 0, 1);

/** Creates a topic with ten records a minute apart in each of two partitions, and a group that is at offset 4 in both. */
async function ownGroup({ ottla, defer }, topic, group) {
  await ottla(['topic', 'create', topic, '-p', '2']);
  defer(() => ottla(['topic', 'delete', topic, '--yes']));
  const lines = Array.from({ length: 10 }, (_, index) => `${JSON.stringify({ value: `record ${index}`, timestamp: FIRST_MS + index * 60_000 })}\n`);
  for (const partition of ['0', '1']) await ottla(['produce', topic, '-p', partition, '--format', 'json'], lines.join(''));
  await ottla(['group', 'seek', group, '--to', '4', '--topic', topic, '--yes']);
  defer(() => ottla(['group', 'delete', group, '--yes', '--if-exists']));
  return async () => JSON.parse(await ottla(['group', 'describe', group, '-o', 'json']))[0].partitions.map(({ committed }) => committed);
}

export default {
  async 'groups of all kinds are listed with their lag, and filtered'({ admin }) {
    await admin.open('groups');
    for (const [group, kind] of [['delay-alerts', 'classic'], ['flight-dashboard', 'consumer'], ['rebooking-workers', 'share'], ['route-statistics', 'streams']]) {
      assert.match(await admin.row(group).innerText(), new RegExp(kind));
    }
    await admin.see(ODD_SHOWN);
    await eventually(async () => {
      const { json: { items: [stopped] } } = await admin.api('groups?filter=nightly');
      assert.ok(Number(stopped.lag) > 10_000 && stopped.lag_seconds > 1800 && stopped.sparkline.at(-1) > 10_000, JSON.stringify(stopped));
    });
    await until(async () => typeof (await admin.api('groups?kind=share')).json.items[0]?.lag_seconds === 'number', 'the share group has a lag');
    await admin.check('groups');
    await admin.click('Share');
    await admin.row('delay-alerts').waitFor({ state: 'detached' });
    await admin.see('rebooking-workers');
    await admin.open('group', { name: ODD, tab: 'rebalances' });
    await admin.see(`${ODD_SHOWN} at 127.`);
  },

  async 'a group shows its offsets, its members, its rebalances and the record that it is stuck on'({ admin }) {
    await admin.openWhole('group', { name: 'nightly-report' });
    await admin.see('The record that has waited longest');
    await admin.see('"origin"');
    await admin.check('group');
    await admin.open('group', { name: 'warehouse-export' });
    await eventually(async () => assert.equal(await admin.row('exporter').count(), 12));
    await admin.open('group', { name: 'flight-dashboard', tab: 'members' });
    await eventually(async () => assert.match(await admin.row('dashboard-2').innerText(), /flights \d/));
    await admin.open('group', { name: 'delay-alerts', tab: 'rebalances' });
    for (const client of ['alerts-1', 'alerts-2']) await admin.see(new RegExp(`${client} at [\\d.]+ joined`));
    await admin.check('group-rebalances');
    for (const group of ['flight-dashboard', 'rebooking-workers', 'route-statistics']) {
      await eventually(async () => assert.equal((await admin.api(`group/rebalances?group=${group}`)).json.items.at(-1).causes[0].kind, 'member_joined'));
    }
  },

  async 'a reset applies the diff that was shown, and is undone only while the offsets have not moved'(context) {
    const { admin, ottla } = context;
    const committed = await ownGroup(context, 'groups-reset', OWN);
    await admin.openWhole('group', { name: OWN });
    await admin.see('record 4');
    await admin.click('Reset offsets');
    assert.equal(await admin.preview({ 'Move to': 'latest' }), `ottla group seek --to end ${OWN}`);
    await admin.see('12 records');
    await admin.check('group-reset');
    await ottla(['produce', 'groups-reset', '-p', '0'], 'after the dry run\n');
    await admin.confirm();
    assert.deepEqual(await committed(), [10, 10]);

    // The command of the undo runs in a shell, and then the same undo is refused in the page.
    await admin.click('Undo');
    const command = await admin.preview();
    execFileSync('/bin/sh', ['-c', command.replace('| ottla ', `| '${given.binary}' `)], { env: { KAFKA_BOOTSTRAP_SERVERS: given.bootstrap }, stdio: 'pipe' });
    assert.deepEqual(await committed(), [4, 4]);
    admin.allow(409);
    await admin.click('Undo');
    await admin.see(/have moved: groups-reset\/0 is at 4 instead of 10/);
    await admin.click('Cancel');

    await admin.click('Reset groups-reset/1');
    assert.match(await admin.preview({ 'Move to': 'shift', Shift: '-3' }), /--shift=-3 --topic groups-reset --partition 1 /);
    await admin.confirm();
    assert.deepEqual(await committed(), [4, 1]);
    await admin.click('Close');
    await admin.click('Undo the reset');
    await admin.preview();
    await admin.confirm();
    assert.deepEqual(await committed(), [4, 4]);

    await admin.click('Reset offsets');
    for (const [fields, offset] of [[{ 'Move to': 'time_ms', Time: '2024-01-01T00:06:30' }, 7], [{ 'Move to': 'offset', Offset: '9' }, 9], [{ 'Move to': 'earliest' }, 0]]) {
      await admin.preview(fields);
      assert.deepEqual(await admin.dialog.locator('.changes .after').allInnerTexts(), [`${offset}`, `${offset}`]);
    }
    await admin.click('Cancel');
    await admin.click('Delete');
    assert.equal(await admin.preview(), `ottla group delete ${OWN}`);
    assert.deepEqual(await committed(), [4, 4], 'a dry run changes nothing');
    admin.allow(404);
    await admin.confirm();
    await admin.see('nightly-report');
    await admin.row(OWN).waitFor({ state: 'detached' });
  },

  async 'a running group tells of partitions without a commit, and its unread offsets are deleted'(context) {
    const { admin, ottla, defer, control } = context;
    await ownGroup(context, 'groups-old', 'groups-moved');
    await ottla(['topic', 'create', 'groups-new', '-p', '1']);
    defer(() => ottla(['topic', 'delete', 'groups-new', '--yes']));
    await ottla(['produce', 'groups-new'], 'first\nsecond\n');
    await control('start-reader');
    defer(() => control('stop-reader'));
    await admin.open('groups');
    await admin.row('groups-moved').getByText('Old offsets').waitFor();
    await admin.open('group', { name: 'groups-moved' });
    await admin.see('The group has not committed in 1 assigned partition');
    await admin.see('The lag leaves out 2 records');
    await admin.see('No member reads groups-old');
    await admin.row('Not assigned').first().waitFor();
    assert.doesNotMatch(await admin.main.innerText(), /has waited longest/);
    await admin.check('group-moved');
    await admin.click('Delete its offsets');
    assert.match(await admin.preview(), /^ottla group delete-offsets --topic groups-old groups-moved$/);
    await admin.confirm();
    await eventually(async () => assert.equal(await admin.row('groups-old').count(), 0));
  },

  async 'a transaction marker is no record that a group waits for'({ admin, ottla, defer }) {
    // The partition has a committed record, its marker, an aborted record, and its marker.
    await ottla(['group', 'seek', 'groups-marker', '--to', '3', '--topic', 'bookings', '--partition', '1', '--yes']);
    defer(() => ottla(['group', 'delete', 'groups-marker', '--yes']));
    await eventually(async () => {
      const { json } = await admin.api('group?group=groups-marker');
      assert.deepEqual([json.lag, json.lag_seconds, json.oldest_record], ['1', 0, null]);
    });
  },

  async 'members block a reset and a deletion, and bad requests are refused'({ admin }) {
    const reset = { group: 'delay-alerts', to: 'earliest' };
    const { json: dryRun } = await admin.api('group/reset?dry_run=true', reset);
    assert.deepEqual(dryRun.details.blockers.map(({ client_id: id }) => id).sort(), ['alerts-1', 'alerts-2']);
    assert.match(dryRun.warnings[0], /stop these first: alerts-1/);
    assert.equal((await admin.api('group/reset', reset)).status, 409);
    assert.equal((await admin.api('group/delete', { group: 'delay-alerts' })).status, 409);
    const move = { topic: 'flights', partition: 0, old: '100', new: '1' };
    const bad = [{}, { to: { offset: '-1' } }, { to: 'latest', partitions: [0] }, { offsets: [move, move] }, { offsets: [{ ...move, old: undefined }] }];
    for (const request of bad) assert.equal((await admin.api('group/reset?dry_run=true', { group: 'nightly-report', ...request })).status, 400, JSON.stringify(request));
    assert.equal((await admin.api('group?group=groups-none')).status, 404);
  },

  async 'users see only the groups and topics that they may describe, and change nothing without the ACL'(context) {
    const { viewer, guest, admin } = context;
    await guest.open('groups');
    await guest.see('No groups yet');
    await guest.open('group', { name: 'nightly-report' });
    await guest.see('You are not authorized');
    for (const route of ['offsets', 'members', 'rebalances']) assert.equal((await guest.api(`group/${route}?group=nightly-report`)).status, 403);
    assert.ok((await guest.api('groups/history')).json.lag.every((value) => value === null));

    // The viewer may describe this group, but not its topic.
    const committed = await ownGroup(context, 'groups-hidden', 'flight-groups-hidden');
    const seenBy = async (tab) => [
      (await tab.api('groups?filter=groups-hidden')).json.items[0].lag,
      (await tab.api('group/offsets?group=flight-groups-hidden')).json.total,
      (await tab.api('groups/history?group=flight-groups-hidden')).json.lag.at(-1),
    ];
    await until(async () => (await admin.api('groups?filter=groups-hidden')).json.total, 'the group is listed');
    await eventually(async () => assert.deepEqual(await seenBy(admin), ['12', 2, 12]));
    await eventually(async () => assert.deepEqual(await seenBy(viewer), [null, 0, null]));
    assert.ok((await viewer.api('groups')).json.items.every(({ group }) => group.startsWith('flight')));
    // This group also reads `airports`, so Kafka would not describe its members to the viewer.
    const committedTopics = async () => (await admin.api('group?group=flight-dashboard')).json.topic_lags?.filter(({ partitions }) => partitions) ?? [];
    await until(async () => (await committedTopics()).length === 2, 'the group has committed in both topics');
    await eventually(async () => {
      const { json: { items: rebalances } } = await viewer.api('group/rebalances?group=flight-dashboard');
      assert.equal(rebalances.at(-1).causes[0].text, 'a member joined');
    });
    const move = { topic: 'flights', partition: 0, old: null, new: '1' };
    assert.equal((await viewer.api('group/reset', { group: 'flight-groups-hidden', offsets: [move] })).status, 403);
    await viewer.open('group', { name: 'flight-groups-hidden' });
    await viewer.seeDenied('Delete', 'Delete on the group');
    await viewer.seeDenied('Reset offsets', 'Read on the group');
    assert.equal((await viewer.api('group/delete', { group: 'flight-groups-hidden' })).status, 403);
    assert.deepEqual((await viewer.api('access/own?resource=group&name=flight-dashboard')).json.denied, ['Read', 'Delete']);
    assert.deepEqual(await committed(), [4, 4]);
  },
};
