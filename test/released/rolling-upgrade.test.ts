import { afterEach, beforeAll, expect, test } from '@jest/globals';
import { Ledger } from '../../bench/drills/clients/ledger.ts';
import { holdLock } from '../../bench/drills/clients/locks.ts';
import { type Member, Observations, type Place } from '../../bench/drills/clients/observations.ts';
import { must } from '../../src/kernel/assert.ts';
import type { AgentProcess } from '../support/agent-process.ts';
import { FleetClient } from '../support/fleet-client.ts';
import { FleetProcess } from '../support/fleet-process.ts';
import { gatewayCommand } from '../support/gateway-process.ts';
import { startLightAgent } from '../support/light-agent-process.ts';
import { describeRealConsul, startRealConsul } from '../support/real-consul.ts';
import { runCommand } from '../support/agent-process.ts';
import { releasedProgram } from '../support/released.ts';
import { skipMostGates } from '../support/skips.ts';
import { until } from '../support/until.ts';

// A group of three with ACLs runs the last release, and has a light agent of each release. The manual's steps then upgrade it,
// while clients of both hosts write and hold locks.

const root = '11111111-aaaa-bbbb-cccc-222222222222';
const acl = { enabled: true, default_policy: 'deny' };

function memberOf({ nodeName: name, url }: AgentProcess, isServer: boolean): Member {
  const api = new FleetClient(url, { token: root });
  return {
    name,
    region: 'eu',
    datacenter: 'dc1',
    isServer,
    address: '127.0.0.1',
    url,
    api,
    client: () => api,
  };
}

describeRealConsul('a rolling upgrade from the last release', () => {
  const ends: (() => unknown)[] = [];
  let old: readonly string[];

  beforeAll(() => {
    old = releasedProgram();
  });
  afterEach(async () => {
    for (const end of ends.splice(0).toReversed()) await end();
  }, 120_000);

  test.each(['in local-reads', 'after finish'])(
    '%s loses no write and no lock, at light agents of both releases',
    async (when) => {
      const consul = await startRealConsul({
        config: { acl: { ...acl, tokens: { master: root, default: root } } },
      });
      ends.push(() => consul.stop());
      const fleet = await FleetProcess.start({
        regions: ['eu', 'eu', 'eu'],
        isGroup: true,
        program: old,
        config: {
          acl: { ...acl, tokens: { default: root } },
          migration: { source: consul.url, token: root, limits: { lag: '30s', hold: '10s' } },
        },
      });
      ends.push(() => fleet.close());
      // During a migration, the endpoint of autopilot speaks of Consul's servers.
      const untilWell = async (): Promise<void> => {
        for (const gateway of fleet.gateways)
          await fleet.until(`${gateway.name} is well`, async () => {
            const { code, stdout } = await gateway.cli('status');
            // The last failure is shown, and the problems are at the end of the output.
            if (code !== 0) throw new Error(stdout.trim().split('\n\n').at(-1));
            return stdout.includes(' 1 failure');
          });
      };
      await untilWell();
      const migrate = async ([command, ...before]: readonly string[], ...args: string[]): Promise<void> => {
        const at = [`-http-addr=${fleet.gateway('g2').agent.url}`, `-token=${root}`];
        const { code, stdout, stderr } = await runCommand(must(command), [
          ...before,
          'migrate',
          ...args,
          ...at,
        ]);
        expect(`${code}: ${stderr}${stdout}`).toMatch(/^0: /);
      };
      const evidence = skipMostGates.filter((flag) => flag.startsWith('-skip=report-'));
      const quickly = ['-yes', ...evidence, '-reason=a test is short'];
      const finish = async (program: readonly string[], ...flags: string[]): Promise<void> => {
        await migrate(program, 'run', '-to=cutover', ...quickly);
        await migrate(program, 'finish', `-from=${consul.url}`, ...quickly, ...flags);
      };
      await migrate(old, 'run', '-to=local-reads', ...quickly);
      if (when === 'after finish') await finish(old);

      const programs = { old, new: gatewayCommand() as readonly string[] };
      const urls = fleet.gateways.map(({ agent }) => agent.url);
      const agents = await Promise.all(
        (['old', 'new'] as const).map((name) =>
          startLightAgent(urls, {
            program: () => programs[name],
            config: { node_name: name, acl: { ...acl, tokens: { agent: root } } },
          }),
        ),
      );
      const hosts = agents.map((agent) => memberOf(agent, false));
      const servers = fleet.gateways.map(({ agent }) => memberOf(agent, true));
      ends.push(
        () => Promise.all(agents.map((agent) => agent.stop())),
        () => [...hosts, ...servers].forEach(({ api }) => api.close()),
      );
      const seen = new Observations();
      const ledger = new Ledger(seen, 100);
      ends.push(() => seen.stop());
      const places = hosts.map((machine): Place => ({
        name: machine.name,
        region: 'eu',
        kind: 'host',
        machine,
        client: machine.api,
      }));
      for (const { client, name } of places)
        await client.untilAnswer(`/v1/health/node/${name}`, ({ text }) => text.includes('passing'));
      for (const place of places) ledger.addWriter(place, 'eu');
      const locks = await Promise.all(places.map((place, at) => holdLock(seen, place, must(places[1 - at]))));
      const holders = (): Promise<unknown[]> =>
        Promise.all(
          locks.map(async ({ key }) => must(await must(hosts[1]).api.key(key, 'consistent')).session),
        );
      const heldBy = await holders();

      /** Each host publishes a change, and its clients write again. A token without the permission is still refused. */
      const expectServed = async (label: string): Promise<void> => {
        for (const { api, name, url } of hosts) {
          const service = JSON.stringify({ Name: `${name}-${label}` });
          expect((await api.put('/v1/agent/service/register', service)).status).toBe(200);
          await api.untilAnswer('/v1/catalog/services', ({ text }) => text.includes(`${name}-${label}`));
          const anonymous = { method: 'PUT', body: service, headers: { 'X-Consul-Token': 'anonymous' } };
          expect((await fetch(`${url}/v1/agent/service/register`, anonymous)).status).toBe(403);
        }
        const sinceMs = performance.now();
        await until(() => ledger.allWroteSince(sinceMs, hosts));
      };
      await expectServed('before');
      for (const gateway of fleet.gateways) {
        await gateway.terminate();
        await gateway.restart({ program: gatewayCommand() });
        await untilWell();
        await expectServed(gateway.name);
      }
      const oldAgent = must(agents[0]);
      programs.old = gatewayCommand();
      process.kill(oldAgent.pid, 'SIGALRM');
      await oldAgent.exited();
      await oldAgent.restart();
      await expectServed('after');
      if (when === 'in local-reads') {
        // For ten minutes, this gate can take the last watches of a restarted gateway for those of a client.
        await finish(gatewayCommand(), '-skip=consul-servers');
        await expectServed('finished');
      }

      await seen.stop();
      expect(await holders()).toEqual(heldBy);
      const { wrong, lostLocks, doubledLocks } = seen;
      expect({ wrong, lostLocks, doubledLocks }).toEqual({ wrong: [], lostLocks: [], doubledLocks: [] });
      for (const server of servers) {
        await server.api.get('/v1/kv/eu/?keys&consistent');
        expect(await ledger.missingAt(server, 'eu')).toEqual([]);
        expect(await server.api.json('/v1/grapevine/status')).toMatchObject({ Conflicts: 0, Quarantined: 0 });
      }
    },
    400_000,
  );
});
