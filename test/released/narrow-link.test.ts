import { randomBytes } from 'node:crypto';
import { afterEach, describe, expect, test } from '@jest/globals';
import { openFleetLinks, type FleetLinks } from '../support/fleet-links.ts';
import { FleetProcess } from '../support/fleet-process.ts';
import { gatewayCommand } from '../support/gateway-process.ts';
import { releasedProgram } from '../support/released.ts';

// Nothing is claimed of the bytes that cross: test/sim/regions/narrow-link.test.ts does that for one release.

const places = ['eu', 'us', 'us', 'us'].map((region, at) => ({ name: `g${at + 1}`, region }));

let fleet: FleetProcess | undefined;
let links: FleetLinks | undefined;
afterEach(async () => {
  await fleet?.close();
  await links?.close();
}, 60_000);

describe('over a narrow link, beside the last release', () => {
  test.each([
    ['the writer', ['g1']],
    ['a receiver and the newcomer', ['g2', 'g4']],
  ])(
    'an import, the backlog of a cut and a new gateway all end in equal copies, if it runs at %s',
    async (_, old) => {
      const programOf = (name: string): readonly string[] =>
        old.includes(name) ? releasedProgram() : gatewayCommand();
      // A first build would hold up the links, which run in this process.
      releasedProgram();
      links = await openFleetLinks(places, {
        delayMs: (from, to) => (from === to ? 0 : 40),
        megabitsPerSecond: (from, to) => (from === to ? 1000 : 4),
      });
      const all = await FleetProcess.start({ regions: ['eu'], links, program: programOf('g1') });
      fleet = all;
      const add = (name: string): Promise<unknown> =>
        all.add({ name, region: 'us', program: programOf(name) });
      await Promise.all(['g2', 'g3'].map(add));
      await all.untilTogether();

      const written = new Map<string, string>();
      const write = async (folder: string): Promise<void> => {
        for (let n = 0; n < 30; n++) {
          const [key, value] = [`job/${folder}/${n}`, randomBytes(50_000).toString('hex')];
          await all.gateway('g1').putKey(key, value);
          written.set(key, value);
        }
      };
      const untilEqual = async (): Promise<void> => {
        for (const gateway of all.gateways)
          for (const [key, value] of written) await gateway.untilKey(key, value, 120_000);
      };

      await write('import');
      await untilEqual();
      links.cutOff(['g1']);
      await write('backlog');
      links.healAll();
      await untilEqual();
      await add('g4');
      await untilEqual();
      for (const gateway of all.gateways) expect(await gateway.json('/v1/grapevine/quarantine')).toEqual([]);
    },
    600_000,
  );
});
