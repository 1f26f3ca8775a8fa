import type { CommandResult } from '../../test/support/agent-process.ts';
import type { Machine } from '../../test/support/reference/machine.ts';
import type { Drill, Scene } from './drill.ts';
import { serverFaults, suffer } from './server-drills.ts';

const cutOver = ['migrate', 'run', '-to=cutover', '-evidence=1s', '-yes'];

/** Resolves when a gateway that coordinates a cutover pauses writes. */
async function untilWritesPause({ fleet }: Scene, step: Promise<CommandResult>): Promise<void> {
  let ended: CommandResult | undefined;
  void step.then((result) => (ended = result));
  const stageAt = async ({ api }: Machine): Promise<string | null> =>
    (await api.json<{ steps: { stage: string | null } }>('/v1/grapevine/migration/status')).steps.stage;
  for (;;) {
    const stages = await Promise.all(fleet.servers.filter(({ region }) => region === 'eu').map(stageAt));
    if (stages.some((stage) => stage !== null && stage !== 'prepare')) return;
    if (ended !== undefined)
      throw new Error(`the cutover ended before the fault: ${ended.stdout}${ended.stderr}`);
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
        const step = scene.fleet.command(cutOver, scene.standby);
        await untilWritesPause(scene, step);
        await run(scene);
      },
    },
  ];
});
