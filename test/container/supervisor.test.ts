import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { must } from '../../src/kernel/assert.ts';
import { describeRealConsul } from '../support/real-consul.ts';
import { describeNeeding } from '../support/tools.ts';
import { Containers, type Container } from './containers.ts';

describeNeeding(['namespaces'], "a container's supervisor, as process 1 on a read-only root,", () => {
  describeRealConsul('with one server and its hosts,', () => {
    let site: Containers;
    let server: Container;
    let host: Container;
    beforeAll(async () => {
      site = await Containers.open(1);
      [server, host] = [must(site.servers[0]), await site.addHost('web')];
    });
    afterAll(() => site.close());

    const isSwapped = async ({ api }: Container): Promise<boolean> =>
      (await api.get('/v1/grapevine/ready')).status === 200;
    const servicesOf = async ({ api }: Container): Promise<string[]> =>
      Object.keys(await api.json('/v1/agent/services'));
    async function expectOldImageRefused(): Promise<void> {
      server.startOldImage();
      expect([await server.end(), server.log]).toEqual([1, expect.stringContaining('data/mdb')]);
    }

    test("takes the ports by itself, and keeps Consul's keys, although it is killed in every state", async () => {
      server.start();
      await server.until(async () => (await server.api.put('/v1/kv/a', 'of Consul')).text === 'true');
      for (const state of ['joined', 'to-gateway']) {
        await server.until(() => server.state === state);
        await server.end('SIGKILL');
        server.start();
        await server.until(() => server.state === 'joined');
      }
      await server.until(() => server.state === 'swapped');
      await server.end('SIGKILL');
      server.start();
      host.start();
      await server.untilValue('a', 'of Consul');
      expect(await isSwapped(server)).toBe(true);
    });

    test('passes SIGHUP to the gateway and to Consul, and collects what a script check leaves behind', async () => {
      server.configure('late', { service: { name: 'late' } });
      server.signal('SIGHUP');
      await server.until(async () => (await servicesOf(server)).includes('late'));
      await server.until(async () =>
        (await (await fetch(`http://${server.address}:18500/v1/agent/services`)).text()).includes('late'),
      );
      const orphans = (): number =>
        server.children.filter(({ words }) => words.length === 0 || words[0] === 'sleep').length;
      server.configure('late', {
        check: {
          name: 'orphan',
          args: ['setsid', '--fork', 'sh', '-c', 'exec sleep 1 >&- 2>&-'],
          interval: '1s',
        },
      });
      server.signal('SIGHUP');
      await server.until(() => orphans() > 0);
      server.configure('late', {});
      server.signal('SIGHUP');
      await server.until(() => orphans() === 0);
      expect(await servicesOf(server)).toEqual([]);
    });

    test("swaps a host, and at its stop leaves its latest registrations to Consul's image", async () => {
      await host.until(() => isSwapped(host));
      expect((await host.api.put('/v1/agent/service/register', '{"Name":"shop"}')).status).toBe(200);
      expect(await host.end('SIGTERM')).toBe(0);
      host.startOldImage();
      await host.until(async () => (await servicesOf(host)).includes('shop'));
      await host.api.put('/v1/agent/service/register', '{"Name":"old"}');
      await host.api.put('/v1/agent/leave');
      await host.end();
    });

    test('notices a run of the old image after a kill, on a host and on a server', async () => {
      host.start();
      await host.until(() => isSwapped(host));
      await host.end('SIGKILL');
      host.startOldImage();
      await host.until(async () => (await servicesOf(host)).includes('old'));
      await host.api.put('/v1/agent/service/register', '{"Name":"past-kill"}');
      await host.end('SIGKILL');
      host.start();
      await host.until(() => isSwapped(host));
      expect(await servicesOf(host)).toEqual(['old', 'past-kill', 'shop']);
      await host.api.put('/v1/agent/service/deregister/past-kill');
      // Without such a run, the light agent's own registrations stay.
      await host.end('SIGKILL');
      host.start();
      await host.until(() => isSwapped(host));
      expect(await servicesOf(host)).toEqual(['old', 'shop']);

      await server.end('SIGKILL');
      server.startOldImage();
      await server.untilValue('a', 'of Consul');
      await server.end('SIGKILL');
      server.start();
      await server.until(() => server.state === 'joined');
      await server.until(() => server.state === 'swapped');
      await host.untilValue('a', 'of Consul');
      expect(await host.end('SIGTERM')).toBe(0);
      host.startOldImage();
      await host.until(async () => (await servicesOf(host)).includes('shop'));
      await host.api.put('/v1/agent/leave');
      await host.end();
    });

    test("after the cutover, keeps Consul's image from a stopped server's volume, and starts no Consul agent on a host", async () => {
      expect(await server.migrate('run', '-to=cutover', '-evidence=1s')).toMatchObject({ code: 0 });
      await server.api.putKey('a', 'of the gateways');
      expect(await server.end('SIGTERM')).toBe(0);
      await expectOldImageRefused();
      host.start();
      await host.until(() => host.log.includes('no agent starts until'));
      server.start();
      await host.untilValue('a', 'of the gateways');
      expect([host.log.includes('Starting Consul agent'), await servicesOf(host)]).toEqual([
        false,
        ['old', 'shop'],
      ]);
    });

    test("after the cutover, still reloads Consul, and keeps Consul's image from a killed server's volume", async () => {
      const behind = `http://${server.address}:18500/v1/agent`;
      await server.until(async () => (await fetch(`${behind}/self`)).ok);
      expect((await fetch(`${behind}/reload`, { method: 'PUT' })).status).toBe(200);
      await server.end('SIGKILL');
      server.startOldImage();
      await server.until(() => /data\/mdb|Starting Consul agent/.test(server.log));
      expect(server.log).not.toContain('Starting Consul agent');
      expect(await server.end()).toBe(1);
      server.start();
      await host.untilValue('a', 'of the gateways');
      await server.until(async () => (await fetch(`${behind}/self`)).ok);
    });

    test("after the finish, ends Consul, and keeps Consul's image from the volume of a killed server", async () => {
      await server.until(async () => (await server.api.get('/v1/status/leader')).text.includes(':'));
      expect(await server.migrate('finish')).toMatchObject({
        code: 0,
        stdout: expect.not.stringContaining('ssh'),
      });
      await server.until(() => server.state === 'consul-off');
      await server.end('SIGKILL');
      await expectOldImageRefused();
      server.start();
      await host.untilValue('a', 'of the gateways');
      expect(server.consul).toBeUndefined();
    });
  });
});
