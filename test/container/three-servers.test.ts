import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { describeRealConsul } from '../support/real-consul.ts';
import { describeNeeding } from '../support/tools.ts';
import { Containers, type Container } from './containers.ts';

describeNeeding(['namespaces'], 'three supervised containers', () => {
  describeRealConsul('of servers', () => {
    let site: Containers;
    let [a, b, c] = [] as unknown as [Container, Container, Container];
    beforeAll(async () => {
      site = await Containers.open(3);
      [a, b, c] = site.servers as [Container, Container, Container];
    });
    afterAll(() => site.close());

    /** As the readiness probe of HashiCorp's chart. */
    const isReady = async ({ api }: Container): Promise<boolean> =>
      /".+"/.test((await api.get('/v1/status/leader')).text);
    const untilAll = async (holds: (each: Container) => boolean | Promise<boolean>): Promise<void> => {
      for (const each of site.servers) await each.until(() => holds(each));
    };

    test('take their ports in turn, and start again a Consul or a gateway that is killed', async () => {
      for (const each of site.servers) each.startOldImage();
      await untilAll(isReady);
      for (const each of site.servers) await each.end('SIGKILL');
      for (const each of site.servers) each.start();
      await untilAll(({ state }) => state === 'swapped');
      await a.api.putKey('key', 'first');
      for (const { pid } of a.children) process.kill(pid, 'SIGKILL');
      await a.untilValue('key', 'first');
      expect(a.log).toContain('the gateway has ended with 137');
      await untilAll(isReady);
    });

    test('begin anew after the old image has run on a volume', async () => {
      await c.end('SIGTERM');
      c.startOldImage();
      await c.untilValue('key', 'first');
      await c.end('SIGKILL');
      c.start();
      await c.until(() => c.state === 'joined');
      await untilAll(({ state }) => state === 'swapped');
      await c.until(() => c.log.includes('the gateway has the client ports'));
      expect(c.log.match(/Starting Consul agent/g)).toHaveLength(2);
      await untilAll(isReady);
    });

    test('start no Consul on an empty volume after a cutover, until a rollback', async () => {
      expect(await a.migrate('run', '-to=cutover', '-evidence=1s')).toMatchObject({ code: 0 });
      await c.end('SIGKILL');
      for (const name of ['raft', 'serf', 'grapevine', 'mdb'])
        rmSync(join(c.volume, name), { recursive: true, force: true });
      c.start();
      await c.until(() => c.log.split('although the gateways own the data').length > 2);
      expect(c.log).not.toContain('Starting Consul agent');
      expect(await a.migrate('run', '-to=shadow')).toMatchObject({ code: 0 });
      await untilAll(({ state }) => state === 'swapped');
      await untilAll(isReady);
    });

    test('are not ready after a restart until the group can spare one, and serve meanwhile', async () => {
      expect(await a.migrate('run', '-to=cutover', '-evidence=1s')).toMatchObject({ code: 0 });
      expect(await a.migrate('finish')).toMatchObject({ code: 0 });
      await untilAll(({ state }) => state === 'consul-off');
      await c.end('SIGKILL');
      await a.until(
        async () =>
          (await a.api.json<{ FailureTolerance: number }[]>('/v1/grapevine/groups'))[0]?.FailureTolerance ===
          0,
      );
      await b.end('SIGTERM');
      b.start();
      await b.until(async () => (await b.api.put('/v1/kv/key', 'second')).text === 'true');
      await b.until(() => b.log.includes('cannot spare a server'));
      expect([await isReady(a), await isReady(b)]).toEqual([true, false]);
      c.start();
      await untilAll(isReady);
    });

    test('replace one that has lost its volume, without a Consul', async () => {
      await c.end('SIGKILL');
      for (const name of ['raft', 'serf', 'grapevine', 'mdb'])
        rmSync(join(c.volume, name), { recursive: true });
      c.start();
      await c.untilValue('key', 'second');
      expect(c.log).not.toContain('Starting Consul agent');
    });
  });
});
