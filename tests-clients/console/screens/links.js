// The screen of cluster links, on a node that mirrors a topic of the shared cluster.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { startNode } from '../single_node.js';
import { ODD, ODD_SHOWN, eventually, given } from '../tab.js';

function ottla(bootstrap, line, input = '') {
  return execFileSync(given.binary, line.split(' '), { env: { KAFKA_BOOTSTRAP_SERVERS: bootstrap }, input, stdio: 'pipe', timeout: 90_000 });
}

const stat = (tab, label) => tab.main.locator('.stat', { hasText: label }).locator('.stat-value').innerText();

export default {
  async 'a cluster without a link says so, and only to those who may describe it'({ admin, viewer }) {
    await admin.openWhole('links');
    await admin.see('No links');

    viewer.allow(403);
    await viewer.open('links');
    await viewer.see('You are not authorized to see this');
    await eventually(async () => assert.equal((await viewer.api('links/topics')).status, 403));
  },

  async 'a link shows its recovery point, its topics, why a mirror has stopped, and a pause'(context) {
    const atSource = (line, input) => ottla(given.bootstrap, line, input);
    const atStandby = (line) => ottla(`${given.spareHost}:21092`, line);
    const files = mkdtempSync(join(given.home, 'links-'));
    writeFileSync(join(files, 'east.properties'), `bootstrap.servers=${given.bootstrap}\n`);
    for (const topic of ['links-kept', 'links-replaced']) {
      atSource(`topic create ${topic} -p 1`);
      context.defer(() => atSource(`topic delete ${topic} --yes`));
      atSource(`produce ${topic}`, 'one\ntwo\n');
    }
    const node = await startNode(context, {
      'ottla.link.config.dir': files,
      'offsets.topic.replication.factor': 1,
      'offsets.topic.num.partitions': 1,
      'transaction.state.log.replication.factor': 1,
      'transaction.state.log.min.isr': 1,
      'transaction.state.log.num.partitions': 1,
    });
    atStandby('link create east --topics links-.* --groups links-.*');
    atStandby('link status east --wait 80s');

    const tab = await context.newTab(null, node.url);
    await tab.open('links');
    await tab.see(/^Mirroring$/);
    await eventually(async () => {
      assert.match(await stat(tab, 'Age of the recovery point'), /^[\d.]+ m?s$/);
      assert.equal(await stat(tab, 'Records that the mirrors lack'), '0');
      assert.match(await tab.row('links-kept').innerText(), /east\s+Mirror\s+Yes\s+1\s+0/);
    });

    atSource('topic delete links-replaced --yes');
    atSource('topic create links-replaced -p 1');
    await eventually(async () => {
      const { items, total } = (await tab.api('links/topics?link=east&sort=state&limit=1')).json;
      assert.deepEqual([total, items[0].topic, items[0].state], [2, 'links-replaced', 'stopped']);
    });
    atStandby('link pause east');
    await tab.open('links');
    await tab.see(/^Paused$/);
    await tab.see('Mirror: 1, Stopped: 1');
    await tab.see('ottla link repair east links-replaced --dry-run');
    await tab.check('links');
    assert.equal((await tab.api('links/topics?link=west')).json.total, 0);
  },

  async 'what the other cluster says is only text, and an unknown value is a dash'(context) {
    const link = {
      name: 'east', phase: 'mirroring', is_paused: false, source_cluster_id: ODD, is_atomic: false, coordinator: null, is_measured: false,
      recovery_point_age_ms: null, lag_records: null, time_left_ms: null, topics_by_state: { stopped: 1 }, held_groups: 0, open_groups: 0,
      problems: [`The group ${ODD} exists here.`],
    };
    const topic = {
      topic: 'letters', link: 'east', state: 'stopped', stop_reason: `The source is now ${ODD}.`, partitions: 1, lag_records: null,
      is_in_recovery_point: null,
    };
    const tab = await context.newTab('admin');
    for (const [path, row] of [['links', link], ['links/topics', topic]]) {
      const json = { items: [row], total: 1, problems: [] };
      await tab.page.route((url) => url.pathname.endsWith(`/api/v1/${path}`), (route) => route.fulfill({ json }));
    }

    await tab.open('links');
    await tab.see(`The group ${ODD_SHOWN} exists here.`);
    await tab.see(`The source is now ${ODD_SHOWN}.`);
    await tab.see("The link's coordinator has not responded");
    assert.equal(await tab.main.locator('img').count(), 0);
    assert.deepEqual([await stat(tab, 'Age of the recovery point'), await stat(tab, 'Records that the mirrors lack')], ['–', '–']);
  },
};
