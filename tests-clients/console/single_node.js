// A node that a test has for itself: empty, without a login, and with the configuration that the test gives it.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, openSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { given, until } from './tab.js';

/** Starts the node, and ends it with the test. Returns its console's `url`, and functions that kill it and start it again, with more keys. */
export async function startNode({ defer }, keys = {}, expectedErrors = []) {
  const [host, home] = [given.spareHost, mkdtempSync(join(given.home, 'single-'))];
  const url = `http://${host}:21680/`;
  const overrides = (more) => Object.entries({
    'node.id': 1,
    'process.roles': 'broker,controller',
    'listeners': `PLAINTEXT://${host}:21092,CONTROLLER://${host}:21093`,
    'controller.listener.names': 'CONTROLLER',
    'controller.quorum.voters': `1@${host}:21093`,
    'log.dirs': join(home, 'data'),
    'ottla.http.listener': `${host}:21644`,
    'ottla.console.listener': `${host}:21680`,
    'ottla.task.threads': 4,
    ...keys,
    ...more,
  }).flatMap(([key, value]) => ['--override', `${key}=${value}`]);
  // The teardown reads this directory, as `adopt` in harness/teardown.py describes.
  writeFileSync(join(home, 'expected-errors'), expectedErrors.join('\n'));
  let node;
  const start = async (more = {}) => {
    const log = openSync(join(home, 'node.log'), 'a');
    node = spawn(given.binary, ['server', ...overrides(more)], { env: {}, stdio: ['ignore', log, log] });
    const started = node;
    started.once('exit', (code, signal) => started.killed || writeFileSync(join(home, 'unexpected-exit'), `${code ?? signal}`));
    await until(() => fetch(`${url}api/v1/topics`).then(({ ok }) => ok, () => false), 'the single node serves its console');
  };
  const kill = async () => node.kill('SIGKILL') && (await once(node, 'exit'));
  process.once('exit', () => node.kill('SIGKILL'));
  defer(kill);
  await start();
  return { url, start, kill };
}
