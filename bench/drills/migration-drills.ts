import { setTimeout as sleep } from 'node:timers/promises';
import type { CommandResult } from '../../test/support/agent-process.ts';
import { type Drill, log, type Scene } from './drill.ts';
import { serverFaults, suffer } from './server-drills.ts';

const cutOver = ['migrate', 'run', '-to=cutover', '-evidence=1s', '-yes'];

/** The line that the coordinator of a cutover logs when it pauses writes. Rehearsals do not count. */
const pausesWrites = /the authority moves: of=kv prefix=(?!"?_gw)\S+ to=cutover stage=(?!prepare)/;

/** Resolves when a server of `eu` pauses writes for a cutover. Asking for the status would take too long to meet that moment. */
async function untilWritesPause({ fleet }: Scene, step: Promise<CommandResult>): Promise<void> {
  let ended: CommandResult | undefined;
  void step.then((result) => (ended = result));
  const servers = fleet.servers.filter(({ region }) => region === 'eu');
  while (!servers.some((server) => pausesWrites.test(server.output()))) {
    if (ended !== undefined)
      throw new Error(`the cutover ended before the fault: ${ended.stdout}${ended.stderr}`);
    await sleep(10);
  }
}

export const migrationDrills: readonly Drill[] = (
  ['killed', 'frozen', 'disk-hung', 'cut-from-peers'] as const
).flatMap((name): Drill[] => {
  const common = { isOfOneMachine: true, hasNoConsulRow: true };
  const run = (scene: Scene): Promise<void> => suffer(serverFaults[name], scene.leader, scene);
  return [
    { ...common, name: `dual-leader-${name}`, phase: 'dual', run },
    { ...common, name: `local-reads-leader-${name}`, phase: 'local-reads', run },
    {
      ...common,
      name: `cutover-leader-${name}`,
      phase: 'local-reads',
      async setUp({ fleet }) {
        await fleet.run(['migrate', 'rehearse']);
      },
      async run(scene) {
        // The step may be aborted. Clients must be served either way.
        const step = scene.fleet.command(cutOver, scene.standby, log);
        await untilWritesPause(scene, step);
        await run(scene);
        void step.then(({ stderr }) => console.log(stderr));
      },
    },
  ];
});
