import type { Phase } from '../../src/state/migration/phases.ts';
import { Migration } from './migration.ts';
import type { SmallFleet } from './small-fleet.ts';

/** What a scenario runs on. */
export interface Stage {
  readonly fleet: SmallFleet;
  /** Once there is a source. */
  migration?: Migration;
}

/** What a scenario may say, with how each is done. `{}` stands for a word, or for several in quotation marks. */
const commands: Readonly<Record<string, (stage: Stage, ...words: string[]) => void | Promise<void>>> = {
  'show {}': ({ fleet }, topic = '') => fleet.show(topic),
  'start {} in {}': ({ fleet }, name = '', region = '') => fleet.start(name, region),
  'run {} ms': ({ fleet }, ms) => fleet.run(Number(ms)),
  'skip {} ms': async ({ fleet }, ms) => {
    await fleet.run(Number(ms));
    fleet.takeLines();
  },
  'run until {}': async ({ fleet }, text = '') => {
    for (let ms = 0; !fleet.has(text); ms++) {
      if (ms > 60_000) throw new Error(`a minute passed without "${text}"`);
      await fleet.run(1);
    }
  },
  'stop {} for {} ms': ({ fleet }, name = '', ms) => {
    fleet.gateway(name).pausedUntilMs = fleet.queue.nowMs + Number(ms);
  },
  'crash {}': ({ fleet }, name = '') => fleet.gateway(name).crash('by the scenario'),
  'create group {} of {}': ({ fleet }, name = '', servers = '') =>
    fleet.createGroup(name, servers.split(' ')),
  'back up {}': ({ fleet }, name = '') => fleet.backUp(name),
  'restore {}': ({ fleet }, name = '') => fleet.restore(name),
  'cut {} from {}': ({ fleet }, a = '', b = '') => fleet.cut(a, b),
  'lose messages from {} to {}': ({ fleet }, from = '', to = '') => fleet.cutOneWay(from, to),
  heal: ({ fleet }) => fleet.heal(),
  'put {} = {} at {}': ({ fleet, migration }, key = '', value = '', name = '') => {
    const answered = (answer: string): void => fleet.note(`${name} answers its client: ${answer}`);
    if (migration !== undefined) {
      void migration
        .of(name)
        .put(key, value)
        .then(({ status, body }) => answered(`${status} ${body.toString()}`));
      return;
    }
    const bytes = new TextEncoder().encode(value);
    fleet.command(
      fleet.gateway(name),
      { kind: 'kv-put', key, flags: 0n, value: bytes, mode: { kind: 'plain' } },
      ({ kind }) => answered(kind === 'kv' ? '200 true' : kind),
    );
  },
  'delegate {} to {} at {}': ({ fleet }, prefix = '', to = '', name = '') => {
    const toNodeId = fleet.ownerId(to);
    fleet.command(fleet.gateway(name), { kind: 'zone-delegate', prefix, toNodeId }, () => {});
  },
  'create {} = {} at {}': ({ fleet }, key = '', value = '', name = '') => {
    const bytes = new TextEncoder().encode(value);
    fleet.command(
      fleet.gateway(name),
      { kind: 'kv-put', key, flags: 0n, value: bytes, mode: { kind: 'cas', index: 0n } },
      (outcome) =>
        fleet.note(
          `${name} answers its client: ${outcome.kind === 'kv' ? `200 ${outcome.applied}` : outcome.kind}`,
        ),
    );
  },
  'take over {} at {}': ({ fleet }, prefix = '', name = '') =>
    fleet.command(fleet.gateway(name), { kind: 'zone-takeover', prefix, reason: 'scenario' }, () => {}),
  'source put {} = {}': (stage, key = '', value = '') => {
    stage.migration ??= new Migration(stage.fleet);
    stage.migration.source.set(key, value);
  },
  'migrate {} up to {} at {}': ({ migration }, prefix = '', phase, name = '') =>
    void migration?.walk(prefix, phase as Phase, name),
  'cut over {} at {} without {}': ({ migration }, prefix = '', name = '', without = '') =>
    void migration?.cutOver(prefix, name, [without]),
};

const forms = Object.entries(commands).map(([form, run]) => ({
  pattern: new RegExp(`^${form.replaceAll('{}', '(?:"([^"]*)"|([^ "]+))')}$`),
  run,
}));

/** Carries out a line of a scenario. */
export async function runCommand(stage: Stage, line: string): Promise<void> {
  for (const { pattern, run } of forms) {
    const match = pattern.exec(line);
    if (match !== null) return run(stage, ...match.slice(1).filter((word) => word !== undefined));
  }
  throw new Error(`not a command: ${line}. There are: ${Object.keys(commands).join('; ')}`);
}
