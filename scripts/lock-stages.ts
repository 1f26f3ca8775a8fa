import type { MoveStage } from '../migration/steps/authority-move.ts';
import { must } from '../src/kernel/assert.ts';
import type { Fleet } from '../test/sim/lib/fleet.ts';
import type { SimGateway } from '../test/sim/lib/gateway.ts';
import { runSeed } from '../test/sim/lib/run-seed.ts';

// `npm run sim -- lock-stages [seed]`: each fault at each stage of a cutover and of a rollback, once, while a leader election runs in
// the simulator. No two leaders may overlap, and every dead leader's key must become free.

const prefix = 'lent-0/';
const seed = process.argv[2] ?? '1';
const stages: Readonly<Record<'cutover' | 'local-reads', readonly MoveStage[]>> = {
  cutover: ['prepare', 'hold', 'heads', 'compare', 'fence', 'step', 'done'],
  'local-reads': ['prepare', 'hold', 'compare', 'heads', 'step', 'done'],
};

const faults: Readonly<Record<string, (fleet: Fleet, coordinator: SimGateway) => void>> = {
  "the leader's session ends": ({ migration }) => migration.leaders.endTerm(prefix),
  'the coordinator is killed': (fleet, coordinator) =>
    fleet.queue.after(0, () => {
      coordinator.crash('killed in a move');
      fleet.queue.after(1000, () => fleet.restart(coordinator));
    }),
  'a gateway is cut off': ({ gateways, network, queue, migration }) => {
    const victim = must(gateways[2]);
    migration.leaveOut(victim.name, prefix);
    queue.after(
      5000,
      network.cut((a, b) => (a === victim) !== (b === victim)),
    );
  },
};

for (const [to, ofStep] of Object.entries(stages)) {
  for (const stage of ofStep) {
    for (const [name, fault] of Object.entries(faults)) {
      let isHit = false;
      const { problems, migration: counts } = await runSeed(seed, {
        limits: { moves: true, gatewaysMax: 3, faults: [] },
        mutation: { name: 'one region', plan: { regions: 1, skewMs: 0 } },
        script: async (fleet, pass) => {
          const { migration } = fleet;
          migration.leaders.begin();
          migration.onStage = (coordinator, begun) => {
            if (isHit || begun.to !== to || begun.stage !== stage) return;
            isHit = true;
            fault(fleet, coordinator);
          };
          await pass(2000);
          // A step may be called off, and is then ordered again.
          for (let attempt = 0; attempt < 5; attempt++) {
            if (isHit) break;
            migration.step(must(fleet.gateways[0]), prefix, () => {});
            await pass(3000);
          }
          await pass(10_000);
        },
      });
      const all = [...problems, ...(isHit ? [] : ['the stage was not reached'])];
      const what = `${to === 'cutover' ? to : 'rollback'}, ${stage}: ${name} (${counts['leader elected']} terms)`;
      console.log([`${all.length === 0 ? 'ok    ' : 'FAILED'} ${what}`, ...all].join('\n  '));
      if (all.length > 0) process.exitCode = 1;
    }
  }
}
