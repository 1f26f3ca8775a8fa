import type { Command } from 'commander';
import { addConsulCommand } from '../consul/command.ts';
import { during } from '../../compat/client/failure.ts';

type Stats = Readonly<Record<string, Readonly<Record<string, unknown>>>>;

export function registerInfo(program: Command): void {
  addConsulCommand<object>(program, 'info', {
    summary: 'Print facts and counters of a gateway',
    description: 'Prints debugging information and counters of a running gateway.',
    asks: 'agent',
    flagsAnywhere: true,
    run: async ({ api }) => {
      const self = await during(
        'Error querying agent',
        api().json<{ readonly Stats?: Stats }>('GET', '/v1/agent/self'),
      );
      const stats = self.Stats ?? {};
      return { text: renderStats(stats), json: stats };
    },
  });
}

/** Groups and the facts in them by name, each fact on a line that starts with a tab. */
export function renderStats(stats: Stats): string {
  return byName(stats)
    .flatMap(([group, facts]) => [
      `${group}:`,
      ...byName(facts).map(([fact, value]) => `\t${fact} = ${String(value)}`),
    ])
    .join('\n');
}

function byName<T>(object: Readonly<Record<string, T>>): readonly (readonly [string, T])[] {
  return Object.entries(object).toSorted(([a], [b]) => (a < b ? -1 : 1));
}
