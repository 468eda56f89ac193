// The screen Brokers: the heat map, moves, disks and the quorum, draining and balancing. `outage.js` tests elections.
import assert from 'node:assert/strict';
import { eventually, until } from '../tab.js';

const TOPIC = 'brokers-skewed';

export default {
  async 'a skewed cluster is shown, and balanced until that is stopped'({ admin, ottla, defer }) {
    // A topic that is created while two brokers drain has all its partitions on the third.
    await admin.open('brokers');
    for (const id of [2, 3]) {
      defer(() => ottla(['broker', 'drain', `${id}`, '--cancel']));
      await admin.click(`Drain, broker ${id}`);
      admin.allow(409);
      assert.equal(await admin.preview(), null, 'topics with three replicas have nowhere to go');
      assert.equal(await admin.preview({ 'Start even if some replicas have nowhere to go yet': true }), `ottla broker drain --force ${id}`);
      await admin.confirm();
    }
    await ottla(['topic', 'create', TOPIC, '-p', '9', '-r', '1', '-c', 'leader.replication.throttled.replicas=*', '-c', 'min.insync.replicas=1']);
    defer(() => ottla(['topic', 'delete', TOPIC, '--yes']));
    await ottla(['produce', TOPIC, '--key-separator', ':'], Array.from({ length: 90 }, (_, key) => `${key}:${'x'.repeat(200_000)}\n`).join(''));
    await ottla(['config', 'set', 'broker', '1', 'leader.replication.throttled.rate=1000']);
    defer(() => ottla(['config', 'unset', 'broker', '1', 'leader.replication.throttled.rate']));
    for (const id of [2, 3]) {
      await admin.click(`Stop drain, broker ${id}`);
      assert.equal(await admin.preview(), `ottla broker drain --cancel ${id}`);
      await admin.confirm();
    }

    // The dry run limits the job's bytes, so the controller must have the topic's size from a heartbeat by then.
    await until(async () => {
      const [first, second] = (await admin.api('brokers?sort=id')).json.items ?? [];
      return Number(first?.replica_bytes) - Number(second?.replica_bytes) > 15_000_000;
    }, 'the controller knows the size of the topic');
    await until(async () => (await admin.api('balancing/start?dry_run=true', {})).json.change_count > 0, 'a balancing job has moves');
    await admin.click('Balance');
    assert.equal(await admin.preview(), 'ottla cluster balance');
    await admin.see(new RegExp(`replicas of ${TOPIC}-`));

    // The controller may warn of a broker that has become slow since the dry run. The dialog then stays open with that news.
    await admin.page.route('**/balancing/start', async (route) => {
      const response = await route.fetch();
      const outcome = await response.json();
      await route.fulfill({ response, json: { ...outcome, warnings: [...outcome.warnings, 'Broker 3 is slow.'] } });
    }, { times: 1 });
    assert.match(await admin.confirm(), /Broker 3 is slow/);
    await admin.row(TOPIC).first().waitFor();
    await admin.see(/\d+ moving out/);
    await admin.see(/\d+ moving in/);
    await admin.see('Active controller');
    await eventually(async () => assert.equal(await admin.main.getByRole('table', { name: 'Log directories' }).getByRole('progressbar').count(), 3));
    await eventually(async () => assert.ok(await admin.main.locator('tbody tr:first-child .heat.above').count(), 'broker 1 is above the mean'));
    await admin.check('brokers');

    await admin.click('Stop balancing');
    assert.equal(await admin.preview(), 'ottla cluster balance --cancel');
    await admin.confirm();
    await admin.see('No replica is moving');
  },

  async 'a broker has a page with its configs, without secrets and only for those who may read them'({ admin, guest }) {
    await admin.open('brokers');
    assert.equal(await admin.main.getByRole('link', { name: 'Broker 2', exact: true }).getAttribute('href'), '#/broker?name=2');
    // Locators and axe-core take their time for each row, so the filter leaves only a few of the hundreds.
    await admin.open('broker', { name: '2', filter: 'broker.ra', changed: 'true' });
    await admin.see('rack zone-b');
    await admin.row('broker.rack').filter({ hasText: 'zone-b' }).filter({ hasText: "Broker's file" }).waitFor();
    assert.doesNotMatch(JSON.stringify((await admin.api('broker/configs?broker=2')).json), /ScramLoginModule required/);
    await admin.check('broker');
    await admin.open('broker', { name: '77' });
    await admin.see('The cluster has no such broker');
    assert.equal((await admin.api('broker/configs?broker=77')).status, 404);

    guest.allow(403);
    await guest.open('broker', { name: '2' });
    await guest.see('Ask an administrator for DescribeConfigs on the cluster');
  },

  async 'a user without ACLs sees the brokers and changes nothing'({ guest }) {
    await guest.open('brokers');
    await eventually(async () => assert.equal(await guest.row('Active').count(), 3));
    await guest.check('brokers-guest');
    for (const [path, body] of [
      ['balancing/start', {}], ['balancing/cancel', {}], ['brokers/drain', { broker: 1, force: true }], ['brokers/cancel-drain', { broker: 1 }],
    ]) assert.equal((await guest.api(path, body)).status, 403, path);
    for (const name of ['Balance', 'Drain, broker 1']) await guest.seeDenied(name, 'Alter on the cluster');
  },
};
