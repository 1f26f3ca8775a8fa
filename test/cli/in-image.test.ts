import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { loadInImage } from '../../cli/container/in-image.ts';
import { noOptions } from '../../compat/config/load-options.ts';
import { renderProblems } from '../../compat/config/problems.ts';
import { projectRoot, runCommand } from '../support/agent-process.ts';
import { describeNeeding } from '../support/tools.ts';

let place: string;
beforeEach(() => void (place = mkdtempSync(join(tmpdir(), 'grapevine-image-'))));
afterEach(() => rmSync(place, { recursive: true }));

function write(file: string, text = ''): void {
  mkdirSync(dirname(join(place, file)), { recursive: true });
  writeFileSync(join(place, file), text, { mode: 0o755 });
}

describeNeeding(['Linux'], 'the data directory of an agent in the image', () => {
  const server = 'server = true';
  test.each<[string, string[], string, RegExp]>([
    ['is the one with state', ['consul/grapevine.db'], server, /^\/consul$/],
    [
      "is the one with a light agent's state",
      ['consul/agent.db'],
      'grapevine { gateways = ["a"] }',
      /^\/consul$/,
    ],
    [
      'is the one with state, whatever Consul left in the other',
      ['own/grapevine.db', 'consul/raft/raft.db'],
      server,
      /^\/own$/,
    ],
    [
      'is the one that is named',
      ['own/grapevine.db', 'consul/grapevine.db'],
      `${server} data_dir = "@/x"`,
      /^\/x$/,
    ],
    [
      'is not guessed where both have state',
      ['own/grapevine.db', 'consul/grapevine.db'],
      server,
      /^both .* -data-dir/,
    ],
    [
      "is refused with only Consul's data",
      ['consul/raft/raft.db'],
      `${server} data_dir = "@/consul"`,
      /Raft data .* migrate/,
    ],
    [
      'is refused to a client agent without a gateway',
      [],
      'data_dir = "@/consul"',
      /names no gateway. Add -gateway/,
    ],
    ['is given to a new gateway that is no server', [], 'data_dir = "@/own"', /^\/own$/],
    ['stays with a gateway that is no server', ['x/grapevine.db'], 'data_dir = "@/x"', /^\/x$/],
  ])('%s', async (_, files, hcl, expected) => {
    for (const file of files) write(file);
    const options = { ...noOptions, hcl: [`bind_addr = "127.0.0.1" ${hcl.replace('@', place)}`] };
    const loaded = await loadInImage(options, `${place}/own:${place}/consul`);
    expect(
      loaded.ok ? loaded.value.dataDir?.replace(place, '') : renderProblems(loaded.error.problems),
    ).toMatch(expected);
  });

  test('is named in a warning if it is on no volume', async () => {
    const options = { ...noOptions, hcl: [`bind_addr = "127.0.0.1" ${server} data_dir = "/consul/data"`] };
    const loaded = await loadInImage(options, `${place}/own:/consul/data`);
    expect(loaded.ok && loaded.value.warnings).toContainEqual(
      expect.stringContaining('/consul/data is on no volume'),
    );
  });
});

describeNeeding(['Linux'], "the image's entry point", () => {
  /** The programs print their name, their arguments, and local.json. */
  async function enter(args: readonly string[], env: Readonly<Record<string, string>> = {}): Promise<string> {
    mkdirSync(join(place, 'config'), { recursive: true });
    for (const name of ['grapevine', 'consul'])
      write(name, `#!/bin/sh\necho ${name} "$@" $(cat ${place}/config/* 2>/dev/null)`);
    const PATH = [place, dirname(process.execPath), process.env['PATH']].join(':');
    const ran = await runCommand(join(projectRoot(), 'dist/bin/docker-entrypoint.js'), args, {
      env: { PATH, CONSUL_CONFIG_DIR: join(place, 'config'), ...env },
    });
    return `${ran.code} ${ran.stdout}${ran.stderr}`.replaceAll(place, '').trim();
  }

  test.each([
    [['agent', '-dev'], 'grapevine agent -config-dir=/config -dev'],
    [['consul', 'agent', '-dev'], 'consul agent -config-dir=/config -dev'],
    [['sh', '-c', 'consul agent'], 'consul agent'],
    [['watch', '-type=nodes'], 'grapevine watch -type=nodes'],
    [['kv', 'get', 'a'], 'grapevine kv get a'],
    [['-version'], 'grapevine -version'],
  ])('runs %j with CONSUL_LOCAL_CONFIG in the directory', async (args, expected) => {
    expect(await enter(args, { CONSUL_LOCAL_CONFIG: '{"a":"b"}' })).toBe(`0 ${expected} {"a":"b"}`);
  });

  test("gives the site's Consul the flags that HashiCorp's image gives it", async () => {
    const env = { GRAPEVINE_CONSUL: '/consul' };
    expect(await enter(['agent', '-server'], env)).toBe(
      '0 grapevine agent -data-dir=/consul/data -config-dir=/config -server',
    );
    expect(await enter(['consul', 'agent', '-server'], env)).toBe('0 consul agent -server');
  });

  test.each([['-config-dir=@/config/'], ['--config-dir', '@/config']])(
    'names no directory twice after %s',
    async (...flags) => {
      const said = await enter(['agent', ...flags.map((each) => each.replace('@', place))]);
      expect(said.match(/config-dir/g)).toHaveLength(1);
    },
  );

  test("puts the addresses of interfaces before the user's flags", async () => {
    expect(
      await enter(['agent', '-dev'], { CONSUL_BIND_INTERFACE: 'lo', CONSUL_CLIENT_INTERFACE: 'lo' }),
    ).toBe('0 grapevine agent -client=127.0.0.1 -bind=127.0.0.1 -config-dir=/config -dev');
  });

  test.each(['CONSUL_BIND_INTERFACE', 'CONSUL_CLIENT_INTERFACE'])(
    'refuses a %s that is not there',
    async (name) => {
      expect(await enter(['agent'], { [name]: 'none' })).toMatch(`1 ==> ${name} names no interface`);
    },
  );
});
