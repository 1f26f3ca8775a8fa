import { must } from '../../../src/kernel/assert.ts';
import { phases, type Phase } from '../../../src/state/migration/phases.ts';
import type { Fleet } from './fleet.ts';
import { Rng } from './rng.ts';
import { dataKinds, RoamingClient } from './roaming-client.ts';
import { runSeed, type RunOptions, type RunResult } from './run-seed.ts';
import { openGates } from './gates.ts';
import type { StepReport } from '../../../migration/steps/step-coordinator.ts';
import { externalNodes } from '../../../src/state/zones/zones.ts';
import { mostGates } from '../../support/skips.ts';

const prefix = 'lent-0/';
const upToCutover: readonly Phase[] = ['mirror', 'dual', 'shadow', 'local-reads', 'cutover'];
/** From `local-reads`: every step that there is, up to the second cutover. */
const tour: readonly Phase[] = [
  'shadow',
  'dual',
  'mirror',
  'passthrough',
  ...upToCutover,
  'local-reads',
  'cutover',
];

/** Seeds take these in turn. */
const faults = [() => {}, stall, setClockWrong];

function setClockWrong({ gateways }: Fleet, rng: Rng): void {
  rng.pick(gateways).clock.step(rng.pick([-1, 1]) * 3600e6);
}

/** Stops one server after the other, for 0.3 to 3 s. */
function stall(fleet: Fleet, rng: Rng): void {
  if (fleet.isHealing) return;
  const [server, ms] = [rng.pick(fleet.gateways), rng.range(300, 3000)];
  server.pausedUntilMs = fleet.nowMs + ms;
  fleet.log(`${server.name} stalls for ${ms.toFixed(0)} ms`);
  fleet.queue.after(ms + rng.range(500, 3000), () => stall(fleet, rng));
}

/** Takes a prefix and the catalog of a group of three through every step, under a `RoamingClient` for each kind of data. */
export function roam(seed: string, options: RunOptions = {}): Promise<RunResult> {
  const fault = faults[Number(seed) % faults.length] ?? stall;
  const plan = {
    regions: 1,
    skewMs: 0,
    groupSize: 3,
    migratesCatalog: true,
    shadowPercent: 0,
    tombstoneMs: undefined,
  };
  return runSeed(seed, {
    ...options,
    limits: { moves: true, gatewaysMax: 3, faults: [] },
    mutation: { name: 'one region', plan },
    script: async (fleet, pass) => {
      const { migration, observer, gateways } = fleet;
      const rng = new Rng(seed).split('roaming');
      const clients = Object.keys(dataKinds).map(
        (what) => new RoamingClient(fleet, rng.split(what), what, prefix),
      );
      const step = async (kind: 'kv' | 'catalog', at: string, phase: Phase): Promise<void> => {
        const present = (): readonly Phase[] =>
          gateways.map((each) =>
            kind === 'kv' ? migration.phaseOf(each, at) : migration.catalog.phaseOf(each),
          );
        const from = must(present()[0]);
        const isBack =
          kind === 'kv' &&
          ((from === 'cutover' && phase === 'local-reads') || (from === 'local-reads' && phase === 'shadow'));
        if (isBack) for (const client of clients) client.steppedBackMs = Infinity;
        const order = { kind, prefix: at, phase, reason: 'simulated' };
        for (let tries = 0, last: unknown; present().some((each) => each !== phase); tries++) {
          if (tries === 60) throw new Error(`no step of ${kind} to ${phase}: ${JSON.stringify(last)}`);
          last = await orderStep(fleet, pass, { ...order, dryRun: true });
          if (isOpen(last) && !present().includes(phase))
            last = await orderStep(fleet, pass, { ...order, skip: [...mostGates, 'all-keys-copied'] });
          await pass(300);
        }
        if (isBack) for (const client of clients) client.steppedBackMs = fleet.nowMs;
      };
      // `grapevine group create` gives the group all zones of its servers.
      fleet.clients.command(
        must(gateways[0]),
        { kind: 'zone-delegate', prefix: externalNodes, toNodeId: fleet.group.id },
        () => {},
      );
      await pass(1000);
      fault(fleet, rng.split('faults'));
      for (const client of clients) client.run(150);
      for (const phase of tour) {
        await step('kv', prefix, phase);
        await step('catalog', '', phase);
        await pass(600);
      }
      for (const phase of [...upToCutover, 'final'] as const) await step('kv', '', phase);
      await step('kv', prefix, 'final');
      await step('catalog', '', 'final');
      await pass(2000);
      if (fault === stall) return;
      for (const { errors, phases: seen } of clients) {
        if (errors.length > 0) observer.problem(`a healthy group returned an error: ${errors[0]}`);
        if (seen.size < phases.length) observer.problem(`a client has read only in ${[...seen].join(', ')}`);
      }
    },
  });
}

export async function orderStep(
  fleet: Fleet,
  pass: (ms: number) => Promise<void>,
  order: object,
): Promise<unknown> {
  const asked = fleet.group.leader ?? must(fleet.gateways[0]);
  const answers: unknown[] = [];
  asked.whenAwake(() =>
    fleet.migration.process(asked)?.order('step', order, (_, body) => answers.push(body)),
  );
  while (answers.length === 0) await pass(20);
  return answers[0];
}

/** Whether the gates that the simulator heeds are green. Those of `final` ask for a switched-off Consul. */
export function isOpen(answer: unknown): boolean {
  const report = answer as Partial<StepReport>;
  return (
    report.gates !== undefined && (report.to === 'final' || openGates(report as StepReport).length === 0)
  );
}
