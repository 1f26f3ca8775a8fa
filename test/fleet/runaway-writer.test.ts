import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { must } from '../../src/kernel/assert.ts';
import { Rng } from '../sim/lib/rng.ts';
import { FleetProcess } from '../support/fleet-process.ts';
import { gatewayCommand } from '../support/gateway-process.ts';
import { describeNeeding } from '../support/tools.ts';

const value = 'x'.repeat(2 ** 19 - 100);
const rng = new Rng('disks');
const sizes = [[80, 80, 80], ...Array.from({ length: 4 }, () => [0, 1, 2].map(() => rng.between(50, 200)))];

describeNeeding(['namespaces'], 'four clients that write without end', () => {
  test.each(sizes)(
    'into disks of %d, %d and %d MiB get 507 at the middle one, and locks and deletions still work',
    async (...mibs) => {
      const data_dir = mkdtempSync(join(tmpdir(), 'grapevine-test-disk-'));
      const fleet = await FleetProcess.start({
        regions: [],
        isGroup: true,
        config: { bootstrap_expect: 3, data_dir },
      });
      try {
        for (const [at, mib] of mibs.entries()) {
          const mount = [
            'unshare',
            '-rm',
            'sh',
            '-c',
            `mount -t tmpfs -o size=${mib}m disk "$0" && exec "$@"`,
            data_dir,
          ];
          await fleet.add({ name: `g${at}`, region: 'eu', program: [...mount, ...gatewayCommand()] });
        }
        await fleet.untilTolerant();
        const roomiest = must(fleet.gateways[mibs.indexOf(Math.max(...mibs))]);
        let written = 0;
        const write = async (client: number): Promise<void> => {
          for (let n = 0; ; n++) {
            const { status, text } = await roomiest.put(`/v1/kv/job/${client}/${n}`, value);
            if (status === 507) return;
            expect(text).toBe('true');
            written += 1;
          }
        };
        await Promise.all([0, 1, 2, 3].map(write));
        // The reserve is a tenth, and SQLite's log takes some more.
        expect(written / 2).toBeGreaterThan(0.9 * must(mibs.toSorted((a, b) => a - b)[1]) - 25);
        const { ID } = await roomiest.json<{ ID: string }>('/v1/session/create', {});
        expect((await roomiest.put(`/v1/kv/leader?acquire=${ID}`, 'me')).text).toBe('true');
        expect((await roomiest.ask('DELETE', '/v1/kv/job/?recurse')).text).toBe('true');
        await fleet.until(
          'there is room again',
          async () => (await roomiest.put('/v1/kv/next', value)).text === 'true',
        );
      } finally {
        await fleet.close();
        rmSync(data_dir, { recursive: true });
      }
    },
    300_000,
  );
});
