import { afterEach, beforeAll, expect, test } from '@jest/globals';
import type { StatusBody } from '../../migration/status.ts';
import type { Report } from '../../migration/report/model.ts';
import type { StepReport } from '../../migration/steps/step-coordinator.ts';
import { FleetClient } from '../support/fleet-client.ts';
import { FleetProcess } from '../support/fleet-process.ts';
import { gatewayCommand } from '../support/gateway-process.ts';
import { startLightAgent } from '../support/light-agent-process.ts';
import { releasedProgram } from '../support/released.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../support/real-consul.ts';

const root = '11111111-aaaa-bbbb-cccc-222222222222';
// With ACLs, the last release needs all the flags of src/kernel/last-release.ts.
const acl = { enabled: true, default_policy: 'deny' };

describeRealConsul('a fleet with a gateway of the last release and one of today', () => {
  const base = '/v1/grapevine/migration';
  let old: readonly string[];
  let consul: RealConsul;
  let source: FleetClient;
  let fleet: FleetProcess;

  beforeAll(() => {
    old = releasedProgram();
  });
  afterEach(async () => {
    source?.close();
    await fleet?.close();
    await consul?.stop();
  }, 60_000);

  /** The command goes to g2, which forwards it to g1. Only the gates that need a day of evidence or a rehearsal are skipped. */
  async function step(kind: string, phase: string): Promise<void> {
    const send = (more: object): Promise<StepReport> =>
      fleet.gateway('g2').json(`${base}/step`, { kind, prefix: '', phase, reason: 'a test', ...more });
    await fleet.until(`${kind} is in ${phase}`, async () => {
      const { gates } = await send({ dryRun: true });
      const skip = gates.map(({ name }) => name).filter((name) => /^(report|rollback-rehearsed)/.test(name));
      const report = await send({ skip });
      if (report.result !== 'done') throw new Error(JSON.stringify(report));
      return true;
    });
  }

  /** Each gateway writes a key and registers a node. Waits until Consul and both gateways have them. */
  async function writeEverywhere(label: string): Promise<void> {
    for (const gateway of fleet.gateways) {
      const name = `${label}-${gateway.name}`;
      await gateway.putKey(name, label);
      await gateway.json('/v1/catalog/register', { Node: name, Address: '192.0.2.1' });
      for (const reader of [source, ...fleet.gateways]) {
        await reader.untilKey(name, label);
        await reader.untilAnswer('/v1/catalog/nodes', ({ text }) => text.includes(name));
      }
    }
  }

  test.each(['old', 'new'])(
    'migrates keys, a held lock and the catalog, and rolls back, led by the %s one',
    async (leader) => {
      const [first, second] = leader === 'old' ? [old, gatewayCommand()] : [gatewayCommand(), old];
      consul = await startRealConsul({
        config: { acl: { ...acl, tokens: { master: root, default: root } } },
      });
      source = new FleetClient(consul.url, { token: root });
      const config = {
        acl: { ...acl, tokens: { default: root } },
        migration: {
          source: consul.url,
          token: root,
          limits: { lag: '30s', hold: '10s' },
          shadow: { percent: 100 },
        },
      };
      fleet = await FleetProcess.start({ detectsFailures: true, regions: ['eu'], program: first, config });
      const g2 = await fleet.add({ name: 'g2', region: 'eu', program: second });
      await fleet.untilTogether();
      const { ID: session } = await g2.json<{ ID: string }>('/v1/session/create', { TTL: '3600s' });
      expect((await g2.put(`/v1/kv/lock?acquire=${session}`, 'held')).text.trim()).toBe('true');

      const phases = ['mirror', 'dual', 'shadow', 'local-reads', 'cutover', 'local-reads'];
      for (const [nth, phase] of phases.entries()) {
        await step('kv', phase);
        await step('catalog', phase);
        await writeEverywhere(`step-${nth}`);
        for (const gateway of fleet.gateways) {
          expect((await gateway.key('lock'))?.session).toBe(session);
          const { gateways } = await gateway.json<StatusBody>(`${base}/status`);
          const shown = gateways.map(({ status }) => status?.rules.map((rule) => rule.phase));
          expect(shown).toEqual(fleet.gateways.map(() => [phase, phase]));
        }
      }
      expect((await source.key('lock'))?.session).toBe(session);
      // Each release reads the other's evidence.
      for (const gateway of fleet.gateways) {
        const { coverage, gateways = [] } = await gateway.json<Report>(`${base}/report`);
        expect([coverage.absent, gateways.map(({ compared }) => compared > 0)]).toEqual([[], [true, true]]);
      }
      for (const [nth, { agent }] of fleet.gateways.entries()) {
        expect(await fleet.gateway(agent.nodeName).json(`${base}/host`, { node: 'host' })).toMatchObject({
          consul: { keeping: { problems: [] } },
        });
        // A light agent of the other release gets its own name at Consul.
        const host = await startLightAgent([agent.url], {
          program: () => (nth === 0 ? second : first),
          config: { acl: { ...acl, tokens: { default: root } }, services: [{ name: `light-${nth}` }] },
        });
        await source
          .untilAnswer(`/v1/catalog/service/light-${nth}`, ({ text }) => text.includes('"host'))
          .finally(() => host.stop());
      }
      for (const reader of [source, ...fleet.gateways])
        expect((await reader.keys('step-')).size).toBe(2 * phases.length);
    },
    240_000,
  );
});
