import { chmodSync, chownSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { loadAgentConfig } from '../../../compat/config/load-config.ts';
import { noOptions } from '../../../compat/config/load-options.ts';
import { asOwner, sudoText, userFindings } from '../../../migration/swap/user.ts';
import { runCommand } from '../../support/agent-process.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { describeAsRoot, describeWithTool } from '../../support/tools.ts';

const consulUser = 65_534;
const top = mkdtempSync(join(tmpdir(), 'grapevine-user-'));
afterAll(() => rmSync(top, { recursive: true }));

/** `owners`: by file. Its check leaves a file behind when it runs. */
function machine(owners: Readonly<Record<string, number>>, keys: object = {}): string {
  const place = mkdtempSync(join(top, 'machine-'));
  chmodSync(place, 0o755);
  mkdirSync(join(place, 'data'));
  const config = {
    data_dir: join(place, 'data'),
    bind_addr: '127.0.0.1',
    addresses: { http: `unix://${place}/http.sock` },
    ports: { dns: -1 },
    enable_local_script_checks: true,
    check: { name: 'disk', interval: '1s', args: ['touch', join(place, 'ran')] },
    ...keys,
  };
  writeFileSync(join(place, 'consul.json'), JSON.stringify(config));
  writeFileSync(join(place, 'own.json'), JSON.stringify({ encrypt: btoa('k'.repeat(32)), grapevine: {} }));
  for (const [name, uid] of Object.entries(owners)) {
    if (name.startsWith('data/')) writeFileSync(join(place, name), '');
    chownSync(join(place, name), uid, uid);
  }
  return place;
}

async function levelsAt(place: string): Promise<readonly string[]> {
  const loaded = await loadAgentConfig({ ...noOptions, paths: [join(place, 'consul.json')] });
  if (!loaded.ok) throw new Error(JSON.stringify(loaded.error));
  return userFindings(loaded.value, join(place, 'data/agent.db')).map(({ level }) => level);
}

describeAsRoot('a remedy that names sudo', () =>
  describeWithTool('sudo', 'with real sudo', () => {
    test.each([undefined, consulUser])(
      'keeps the token and the CA for the user %s, and prints neither',
      async (uid) => {
        const env = {
          PATH: process.env['PATH'] ?? '',
          CONSUL_HTTP_TOKEN: 'the-secret',
          CONSUL_CACERT: 'ca.pem',
        };
        const tokenBy = async (sudo: string): Promise<string> =>
          (await runCommand('sh', ['-c', `${sudo} printenv CONSUL_HTTP_TOKEN CONSUL_CACERT`], { env }))
            .stdout;
        expect(sudoText(uid, env)).not.toContain('the-secret');
        expect([await tokenBy('sudo'), await tokenBy(sudoText(uid, env))]).toEqual([
          '',
          'the-secret\nca.pem\n',
        ]);
      },
    );
  }),
);

describeAsRoot('a swap by root', () => {
  const host = ['-gateway=http://127.0.0.1:1'];
  const server = { server: true, addresses: { http: '127.0.0.1' }, ports: { dns: -1, http: 1 } };

  test.concurrent.each<readonly [readonly string[], object]>([
    [[...host, '-dry-run'], {}],
    [[...host, '-keep-node', '-force'], {}],
    [[...host, '-undo', '-force'], {}],
    [['-config-file=own.json', '-force'], server],
  ])(
    'runs no script and writes no file where Consul has another user: %j',
    async (flags, keys) => {
      const place = machine({ data: consulUser, 'data/node-id': consulUser }, keys);
      const before = readdirSync(place, { recursive: true });
      const words = [...gatewayCommand(), 'swap', '-config-file=consul.json', ...flags];
      const { code, stderr } = await runCommand('env', ['-C', place, ...words]);
      expect(stderr).toContain(`run it with "sudo -u '#${consulUser}'"`);
      expect([code === 0, readdirSync(place, { recursive: true })]).toEqual([false, before]);
    },
    60_000,
  );

  test.each<readonly [string, Record<string, number>, readonly string[]]>([
    ['Consul has its node_id in the configuration', { 'data/serf': consulUser }, ['blocks']],
    ['no agent has run in the directory of that user', { data: consulUser }, ['blocks']],
    ['only the configuration is of that user', { 'consul.json': consulUser }, ['blocks']],
    ['the light agent has that user', { 'data/agent.db': consulUser, 'data/node-id': 0 }, ['blocks']],
    ['Consul runs as root', { data: consulUser, 'data/node-id': 0 }, []],
    ['root has swapped the host before', { 'data/agent.db': 0, 'data/node-id': consulUser }, []],
  ])('is judged by the owners of the files: %s', async (_, owners, levels) => {
    expect(await levelsAt(machine(owners))).toEqual(levels);
  });
});

describeAsRoot("work as a directory's owner", () => {
  test("has none of root's groups, and root gets them back", () => {
    const before = process.getgroups?.() ?? [];
    let during: readonly number[] | undefined;
    try {
      process.setgroups?.([0, 6]);
      asOwner({ uid: consulUser, gid: consulUser }, () => (during = process.getgroups?.()));
      expect([during, process.getgroups?.()]).toEqual([[consulUser], [0, 6]]);
    } finally {
      process.setgroups?.(before);
    }
  });

  test('changes no groups if root is the owner, since a rootless container forbids that', () => {
    const groups = process.getgroups?.();
    let during: readonly number[] | undefined;
    try {
      process.setgroups?.([0, 6]);
      asOwner({ uid: 0, gid: 0 }, () => (during = process.getgroups?.()));
      expect(during).toEqual([0, 6]);
    } finally {
      process.setgroups?.(groups ?? []);
    }
  });
});
