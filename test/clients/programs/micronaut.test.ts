import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { LoneServer } from '../../migration/in-place/lone-server.ts';
import { patientFlags } from '../../support/patience.ts';
import { RunningCommand } from '../support/running-command.ts';
import { build, buildMsMax, describeBuiltBy, programs } from './build.ts';
import { recipe } from './recipe.ts';

jest.setTimeout(300_000);

// These tests share their processes, and each goes on from the one before.
describeBuiltBy('mvn', 'Micronaut', (directory) => {
  const server = new LoneServer();
  const applications: RunningCommand[] = [];
  let watcher: RunningCommand;

  const put = (greeting: string): Promise<string> =>
    server.run('kv', 'put', 'config/shop/greeting', greeting);
  const migrate = (phase: string): Promise<string> =>
    server.run('migrate', 'run', `-to=${phase}`, '-evidence=2s', '-yes', ...patientFlags);

  function start(): RunningCommand {
    const classPath = `${join(directory, 'target/classes')}:${readFileSync(join(directory, 'target/classpath'), 'utf8')}`;
    const shop = new RunningCommand(
      'java',
      ['-XX:TieredStopAtLevel=1', '-cp', classPath, 'shop.Shop'],
      {},
      150_000,
    );
    applications.push(shop);
    return shop;
  }

  /** The running application follows a change, and a new one starts with it. */
  async function expectFollowed(greeting: string): Promise<void> {
    await put(greeting);
    const started = start();
    for (const shop of [watcher, started])
      await expect(shop.untilPrinted(`greeting: ${greeting}`)).resolves.toBeUndefined();
    await started.end();
  }

  beforeAll(async () => {
    cpSync(join(programs, 'micronaut'), directory, { recursive: true });
    await build(directory, 'mvn', '-B', '-q');
    await server.start({});
    const properties = recipe('Micronaut').replace('127.0.0.1', server.address);
    writeFileSync(join(directory, 'target/classes/bootstrap.properties'), properties);
    await put('hello');
    await server.swap();
  }, buildMsMax);

  afterAll(() => Promise.all([server.stop(), ...applications.map((shop) => shop.end())]));

  test('does not start after the cutover without the key, as the commands have said', async () => {
    expect(await migrate('cutover')).toContain('small_index_prefixes');
    const shop = start();
    expect(await shop.exited()).not.toBe(0);
    expect(shop.stdout).not.toContain('greeting');
    await migrate('shadow');
    await migrate('passthrough');
  });

  test('starts and follows its settings in every phase with the key', async () => {
    await server.reload('grapevine { small_index_prefixes = ["config/"] }\n');
    watcher = start();
    await watcher.untilPrinted('greeting: hello');
    await expectFollowed('forwarded');
    for (const phase of ['mirror', 'dual', 'shadow', 'local-reads', 'cutover']) {
      expect(await migrate(phase)).not.toContain('small_index_prefixes');
      await expectFollowed(phase);
    }
  });

  test('does so after a rollback', async () => {
    expect(await migrate('shadow')).toContain('shadow');
    await expectFollowed('rolled back');
  });

  test('does so after `finish`, without Consul', async () => {
    await migrate('cutover');
    expect(await server.command('migrate', 'finish', '-yes')).toMatchObject({ code: 0 });
    await server.endConsul();
    await expectFollowed('finished');
  });
});
