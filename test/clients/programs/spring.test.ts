import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { bodyOf, httpClient, untilAnswered } from '../support/http.ts';
import { RunningCommand } from '../support/running-command.ts';
import { serverUnderTest } from '../support/servers.ts';
import { build, buildMsMax, describeBuiltBy, programs } from './build.ts';
import { recipe } from './recipe.ts';

describeBuiltBy('mvn', 'Spring Cloud Consul', (directory) => {
  const server = serverUnderTest('gateway');
  const http = httpClient(server);
  let shop: RunningCommand;

  beforeAll(async () => {
    cpSync(join(programs, 'spring'), directory, { recursive: true });
    await build(directory, 'mvn', '-B', '-q');
    const classes = join(directory, 'target/classes');
    writeFileSync(join(classes, 'application.yml'), recipe('Spring Cloud Consul', server.agent.httpPort));
    await http.put('/v1/kv/config/shop/greeting', 'hello');
    const args = [
      ...[
        '-XX:TieredStopAtLevel=1',
        '-cp',
        `${classes}:${readFileSync(join(directory, 'target/classpath'), 'utf8')}`,
      ],
      ...['shop.Shop', '--server.port=0', '--server.address=127.0.0.1'],
      '--spring.cloud.consul.discovery.hostname=127.0.0.1',
      // Longer than a test may take, so that only a change can end a wait. The default is 55 s.
      '--spring.cloud.consul.config.watch.wait-time=600',
    ];
    shop = new RunningCommand('java', args, {}, 150_000);
    await shop.untilPrinted('greeting: hello');
  }, buildMsMax);

  afterAll(() => shop.end());

  test('registers the application, whose check passes', async () => {
    const answer = await untilAnswered(http, '/v1/health/service/shop?passing', ({ text }) => text !== '[]');
    expect(bodyOf(answer)).toMatchObject([{ Checks: [{ CheckID: 'serfHealth' }, { Type: 'http' }] }]);
  });

  test('learns of changed keys while it waits on one empty prefix after the other', async () => {
    for (const greeting of ['hola', 'salut', 'ciao']) {
      // Spring pauses for a second between two rounds of waits.
      await setTimeout(3000);
      await http.put('/v1/kv/config/shop/greeting', greeting);
      await expect(shop.untilPrinted(`greeting: ${greeting}`)).resolves.toBeUndefined();
    }
  });

  test('discovers a service, and its new port', async () => {
    for (const Port of [81, 82]) {
      await http.put('/v1/agent/service/register', { Name: 'stock', Port });
      await expect(shop.untilPrinted(`stock: http://127.0.0.1:${Port}`)).resolves.toBeUndefined();
    }
  });

  test('deregisters the application when it stops', async () => {
    shop.signal('SIGTERM');
    await shop.exited();
    expect(bodyOf(await http.get('/v1/catalog/service/shop'))).toEqual([]);
  });
});
