// The screen of the object store, and a topic's tab of tiered storage.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { startNode } from '../single_node.js';
import { eventually, given, until } from '../tab.js';

function ottla(line, input = '') {
  const env = { KAFKA_BOOTSTRAP_SERVERS: `${given.spareHost}:21092` };
  return execFileSync(given.binary, line.split(' '), { env, input, stdio: 'pipe', timeout: 90_000 });
}

export default {
  async 'a cluster without a store says how to get one'({ admin }) {
    await admin.open('bucket');
    await admin.see('This cluster has no bucket');
  },

  async 'uploads, the loss of ownership and why a partition waits are shown'(context) {
    const store = mkdtempSync(join(given.home, 'bucket-'));
    const node = await startNode(context, {
      'ottla.tier.url': `file://${store}`,
      'ottla.tier.lag.max.ms': 500,
      'ottla.tier.lease.ms': 1000,
      'remote.log.manager.task.interval.ms': 100,
    }, ['Its object `owner` is missing']);
    ottla('topic create letters -p 1 -c remote.storage.enable=true');
    ottla('produce letters', 'a\nb\nc\n');
    const tab = await context.newTab(null, node.url);
    const partition = async () => (await tab.api('tier/partitions?topic=letters')).json.items?.[0];
    await tab.open('bucket');
    await until(async () => (await partition())?.tiered_end === '3', 'the records are uploaded');
    await eventually(async () => assert.match(await tab.row('letters').innerText(), /Tiered.*Up to date/s));
    await tab.see(/^Owner$/);
    await tab.check('bucket');

    // The controller may be replacing its token at the moment of a removal.
    const owner = join(store, readdirSync(store).find((name) => !name.startsWith('.')), 'owner');
    await until(async () => {
      rmSync(owner, { force: true });
      return (await tab.api('tier')).json.bucket?.needs_claim;
    }, 'the cluster has found that it is not the owner');
    await until(async () => (await tab.api('tier')).json.brokers?.[0]?.ownership === 'not-owner', 'the broker has found that too');
    ottla('produce letters', 'd\n');
    await tab.see('ottla tier claim --dry-run');
    await tab.main.getByRole('link', { name: 'letters' }).click();
    await tab.main.locator('.tabs [aria-current]', { hasText: 'Bucket' }).waitFor();
    await tab.see(/^Blocked$/);
    await tab.see(/does not own the bucket/);
    await tab.check('topic-bucket');

    ottla('tier claim --yes');
    await tab.see(/^Up to date$/);
    await eventually(async () => assert.equal((await partition())?.tiered_end, '4'));
  },
};
