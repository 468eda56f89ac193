// The overview's panel of a takeover from Kafka, from the restart that opens one to the command that ends it.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { startNode } from '../single_node.js';
import { eventually, given } from '../tab.js';

export default {
  async 'the panel appears only in a takeover, and its command ends that'(context) {
    // A node that is taking over founds no cluster, so the key comes with a restart.
    const node = await startNode(context, { 'broker.heartbeat.interval.ms': 200 });
    await node.kill();
    await node.start({ 'ottla.takeover': true });
    const tab = await context.newTab(null, node.url);
    await tab.open('overview');
    const panel = tab.main.locator('.card', { hasText: 'Takeover from Kafka' });
    await tab.see('The way back is open');
    await tab.see(/^Healthy$/);
    const command = 'ottla takeover finish';
    await eventually(async () => {
      assert.match(await tab.row('active controller').innerText(), /Ottla \d.*Up/s);
      assert.equal(await panel.locator('.command code').textContent(), command);
    });
    await tab.check('takeover');

    const env = { KAFKA_BOOTSTRAP_SERVERS: `${given.spareHost}:21092` };
    execFileSync(given.binary, [...command.split(' ').slice(1), '--yes'], { env, stdio: 'pipe', timeout: 90_000 });
    await tab.open('topics');
    await tab.open('overview');
    await panel.waitFor({ state: 'detached' });
    assert.equal((await tab.api('takeover')).json.state, 'finished');
  },
};
