import { generateKeyPairSync } from 'node:crypto';
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { InPlaceSite } from '../../migration/in-place/site.ts';
import { runCommand } from '../../support/agent-process.ts';
import { consulIsAtLeast, describeRealConsul } from '../../support/real-consul.ts';
import { describeWithTool } from '../../support/tools.ts';
import { programs } from './build.ts';

jest.setTimeout(600_000);

/** A directory with Consul's provider. Without it, OpenTofu downloads the provider. */
const plugins = process.env['TF_PLUGIN_DIR'];

// These tests share their processes, and each goes on from the one before.
describeWithTool('tofu', "OpenTofu with Consul's provider", () => {
  describeRealConsul('through a migration in place', () => {
    const { publicKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
    let site: InPlaceSite;
    let round = 1;
    const directory = (): string => join(site.out, '../tofu');

    async function tofu(...args: readonly string[]): Promise<string> {
      const env = {
        ...site.env(site.servers[1]),
        TF_VAR_round: String(round),
        // The second round is applied at the gateways.
        TF_VAR_is_current: String(round > 1 || consulIsAtLeast('1.14')),
        TF_VAR_public_key: publicKey.export({ type: 'spki', format: 'pem' }),
      };
      const { code, stdout, stderr } = await runCommand('tofu', [...args, '-no-color'], {
        env,
        cwd: directory(),
      });
      expect(code === 0 ? '' : `${stdout}${stderr}`).toBe('');
      return stdout;
    }
    const plan = (): Promise<string> => tofu('plan');
    const apply = (): Promise<string> => tofu('apply', '-auto-approve');

    beforeAll(async () => {
      site = await InPlaceSite.start();
      cpSync(join(programs, 'opentofu'), directory(), { recursive: true });
      await tofu('init', ...(plugins === undefined ? [] : [`-plugin-dir=${plugins}`]));
      await apply();
    });
    afterAll(() => site?.close());

    test('the plan of what was made at Consul is empty in every phase, and after a rollback', async () => {
      expect(await plan()).toContain('No changes.');
      await site.run(['migrate', 'init', `-out=${site.out}`]);
      await Promise.all(site.servers.map((server) => server.startGateway()));
      for (const server of site.servers) await server.move('-take-ports');
      expect(await plan()).toContain('No changes.');
      for (const phase of ['shadow', 'dual', 'local-reads', 'cutover', 'local-reads', 'cutover']) {
        await site.migrate(phase);
        expect(await plan()).toContain('No changes.');
      }
    });

    test('without Consul the plan is empty, and every resource can be changed and destroyed', async () => {
      await site.run(['migrate', 'finish', '-yes']);
      await Promise.all(site.servers.map(({ consul }) => consul.kill()));
      expect(await plan()).toContain('No changes.');
      round += 1;
      await apply();
      expect(await plan()).toContain('No changes.');
      const { api } = site.servers[0];
      expect((await api.get('/v1/kv/tofu/tree/b?raw&consistent')).text).toBe('2');
      await tofu('destroy', '-auto-approve');
      expect((await api.get('/v1/kv/tofu/?recurse&consistent')).status).toBe(404);
      expect(await api.json('/v1/query?consistent')).toEqual([]);
    });
  });
});
