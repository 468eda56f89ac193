// Connected clients, the users of a topic, and transactions with their abort.
import assert from 'node:assert/strict';
import { ATTEMPT_MS, ODD_SHOWN, eventually, until } from '../tab.js';

export default {
  async 'clients are listed with principal, library, topics and rates'({ admin }) {
    const listed = async (query) => (await admin.api(`clients?${query}`)).json.items;
    await until(async () => (await listed('filter=flight-ingest'))[0]?.rates.records_in > 0, 'the producer has a rate');
    await admin.open('clients');
    await eventually(async () => assert.match(await admin.row('flight-ingest').innerText(), /User:ingest.*confluent-kafka-python.*flights.*B\/s/s));
    await admin.see(ODD_SHOWN);
    assert.doesNotMatch(await admin.main.innerText(), /ottla-console|broker-\d/);
    await admin.check('clients');

    await admin.main.getByLabel('Include the console and brokers').check();
    await admin.row('ottla-console').filter({ hasText: 'User:admin' }).first().waitFor();
    await admin.row(/broker-\d/).first().waitFor();

    // The consumer of the share group reads by ShareFetch.
    const users = async () => (await listed('topic=flights.delayed')).map((it) => `${it.client_id} ${it.last_write_ms ? 'writes' : 'reads'}`);
    const expected = ['alerts-1 reads', 'flight-ingest writes', 'rebooking-1 reads'];
    await until(async () => (await users()).filter((user) => expected.includes(user)).length === 3, 'all users of the topic are known');
    assert.ok(!(await users()).some((user) => user.startsWith('dashboard')));
  },

  async 'rates, history and clients follow the ACLs'({ admin, viewer, guest }) {
    const status = async (tab, path) => (await tab.api(path)).status;
    for (const path of ['clients', 'clients?topic=flights', 'history', 'history?broker=1', 'history?topic=airports', 'history?topic=none']) {
      assert.equal(await status(viewer, path), 403, path);
    }
    assert.equal(await status(viewer, 'history?topic=flights&range=1d'), 200);
    for (const [path, expected] of [['history?topic=none', 404], ['history?broker=9', 404], ['clients?topic=none', 404], ['history?range=2d', 400]]) {
      assert.equal(await status(admin, path), expected, path);
    }
    const { json: overview } = await guest.api('overview');
    assert.deepEqual([overview.rates, overview.connections, overview.busiest_topics], [null, null, []]);
    for (const path of ['transactions', 'transactions/open']) assert.deepEqual((await viewer.api(path)).json.items, [], path);
    await viewer.open('clients');
    await viewer.see(/Describe on the cluster/);
    await viewer.open('clients', { tab: 'transactions' });
    await viewer.see('No transactional ids');
  },

  async 'the transaction that holds readers back is aborted after its dry run'({ admin, ottla, defer, control, newTab }) {
    await ottla(['topic', 'create', 'clients-held', '-p', '1']);
    defer(() => ottla(['topic', 'delete', 'clients-held', '--yes']));
    await control('open-transaction');
    await ottla(['produce', 'clients-held'], 'first\nsecond\n');
    const startOffset = async () => JSON.parse(await ottla(['transaction', 'describe', 'clients-stuck', '-o', 'json']))[0].partitions[0].start_offset;

    // This user may read the topic, but may neither describe the transactional id nor alter the cluster.
    const [reader, target] = [await newTab('analytics'), { topic: 'clients-held', partition: 0, start_offset: '0' }];
    await eventually(async () => {
      const [seen] = (await reader.api('transactions/open?filter=clients-held')).json.items;
      assert.deepEqual([seen.state, seen.transactional_id], ['no_owner', null]);
    });
    assert.equal((await reader.api('transactions/abort', target)).status, 403);

    await eventually(async () => {
      await admin.open('topic', { name: 'clients-held', tab: 'records' });
      await admin.see('3 newer offsets wait behind an open transaction', ATTEMPT_MS);
      assert.doesNotMatch(await admin.main.innerText(), /Some of this is missing/);
    });
    await admin.main.getByRole('link', { name: 'Show the open transactions' }).click();
    const row = admin.main.getByRole('table', { name: 'Open transactions' }).getByRole('row').filter({ hasText: 'clients-held' });
    await eventually(async () => assert.match(await row.innerText(), /clients-held\/0\s+from offset 0\s+clients-stuck\s.*times out in.*\s3\s+Abort/s));
    await admin.row('booking-service-1').filter({ hasText: 'Ongoing' }).waitFor();
    await admin.check('transactions');

    await admin.click('Abort', row);
    assert.equal(await admin.preview(), 'ottla transaction abort --topic clients-held --partition 0 --start-offset 0');
    await admin.see(/It is not hanging: clients-stuck has it in progress/);
    await admin.see('Up to 3 records will be aborted');
    assert.equal(await startOffset(), 0, 'the dry run has aborted nothing');
    await admin.confirm('clients-held');
    await row.waitFor({ state: 'detached' });
    assert.equal(await startOffset(), null);
    assert.equal((await admin.api('transactions/abort', target)).status, 404);
  },
};
