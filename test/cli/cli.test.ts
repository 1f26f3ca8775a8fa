import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Command } from 'commander';
import { execFile, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises';
import { createServer, type Server } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { reflow } from '../../compat/client/help-text.ts';
import { buildProgram } from '../../cli/main.ts';
import { rateText } from '../../migration/report/number-text.ts';
import { defaultThresholds } from '../../migration/report/thresholds.ts';
import { gatewayCommand } from '../support/gateway-process.ts';

interface Ran {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

const root = join(__dirname, '..', '..');

/** Runs the real program, as a person would. */
async function grapevine(...args: readonly string[]): Promise<Ran> {
  const { CONSUL_HTTP_ADDR: _1, CONSUL_HTTP_TOKEN: _2, GRAPEVINE_HTTP_ADDR: _3, ...env } = process.env;
  const [program, ...before] = gatewayCommand();
  return new Promise((resolve) => {
    execFile(program, [...before, ...args], { cwd: root, env }, (error, out, err) => {
      resolve({ code: error === null ? 0 : Number(error.code), out, err });
    });
  });
}

let directory: string;

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'grapevine-cli-'));
});

afterAll(async () => {
  await rm(directory, { recursive: true });
});

describe('what is not understood exits with 2 and says what would be', () => {
  test.each<readonly [args: readonly string[], error: string]>([
    [['inof'], 'Unknown command "inof". Did you mean "info"? Run `grapevine help` for'],
    [
      ['agent', '-datadir=/x'],
      'flag provided but not defined: -datadir. Did you mean "-data-dir"? Run `grapevine help agent`',
    ],
    [['agent', '-http-port', 'abc'], 'invalid value "abc" for flag -http-port: it must be a whole number.'],
    [['agent', '-http-port'], 'flag needs an argument: -http-port.'],
    [['agent', '-dev=maybe'], 'invalid value "maybe" for flag -dev: it must be true or false.'],
    [['agent', '-dev', 'extra'], 'Unexpected extra arguments: "extra".'],
    [['validate'], 'Must specify at least one config file or directory'],
    [
      ['validate', '-config-format', 'yaml', 'x'],
      'invalid value "yaml" for flag -config-format: it must be hcl or json.',
    ],
  ])('%j', async (args, error) => {
    const ran = await grapevine(...args);
    expect(ran).toMatchObject({ code: 2, out: '' });
    expect(ran.err).toContain(error);
  });

  test('no command shows what there is', async () => {
    const ran = await grapevine();
    expect(ran.code).toBe(2);
    expect(ran.err).toContain('Other commands:');
  });
});

describe('help', () => {
  test.each([[['help']], [['-h']], [['--help']], [['-help']]])('%j lists the commands', async (args) => {
    const ran = await grapevine(...args);
    expect(ran).toMatchObject({ code: 0, err: '' });
    expect(ran.out).toMatch(/Run gateways:\n +agent +Run a gateway/);
  });

  test.each([[['help', 'agent']], [['agent', '-h']], [['agent', '-help']]])(
    '%j lists the flags',
    async (args) => {
      const ran = await grapevine(...args);
      expect(ran).toMatchObject({ code: 0, err: '' });
      expect(ran.out).toMatch(/-data-dir=<path> +Directory for the database/);
      expect(ran.out).toContain('$ grapevine agent -dev');
    },
  );

  test.each([
    [[], /^Migrate assess try migrate swap status report In why .* Run agent .* Other acl catalog /],
    [['migrate'], /^The init plan run status report finish In panic .* Other acl compare copy /],
  ])('of %j lists the runbook first, then emergencies, then the rest', async (path, order) => {
    const { out } = await grapevine('help', ...path);
    const lists = out.split('\n\n').filter((block) => /^.*:\n {2}[a-z]/.test(block));
    expect(
      lists
        .join('\n')
        .match(/(?<=^ {0,2})[\w-]+/gm)
        ?.join(' '),
    ).toMatch(order);
  });

  test.each([[['swap'], /-keep-node [^]*-gateway=<[^]*help agent/, ['-bootstrap', '-data-dir=x']]])(
    'of %j hides rare flags, which are still accepted',
    async (path, shown, hidden) => {
      const { out } = await grapevine('help', ...path);
      expect(out).toMatch(shown);
      for (const flag of hidden) expect(out).not.toContain(`\n  ${flag.replace('=x', '')}`);
      // The first unknown flag is named, and the command does not run.
      expect((await grapevine(...path, ...hidden, '-unknown')).err).toContain('not defined: -unknown.');
    },
  );

  test.each([
    ['phase app/ cutover -override', 'not defined: -override'],
    ['phase app/ cutover -opens=app/*', 'not defined: -opens'],
    ['acl -prefix=app/', 'not defined: -prefix'],
    ['acl -kv-only', 'not defined: -kv-only'],
    ['acl -catalog-only', 'not defined: -catalog-only'],
    ['quarantine', 'quarantine'],
  ])('is pointed to by "migrate %s", an old spelling that is refused', async (line, message) => {
    expect(await grapevine('migrate', ...line.split(' '))).toMatchObject({
      code: 2,
      err: expect.stringContaining(message),
    });
  });

  test('of report diff gives the limits that it names with their defaults', async () => {
    const { diff } = defaultThresholds;
    const help = (await grapevine('help', 'report', 'diff')).out.replaceAll(/\s+/g, ' ');
    expect(help.match(/\w+(Min|Max|Tolerance) \(.*?\)/g)).toEqual([
      `rateEffectMin (${rateText(diff.rateEffectMin)})`,
      `shareEffectMin (${rateText(diff.shareEffectMin)})`,
      `quantileTolerance (${rateText(diff.quantileTolerance)})`,
      `quantileEffectMsMin (${diff.quantileEffectMsMin} ms)`,
      `comparisonsMin (${diff.comparisonsMin})`,
    ]);
  });
});

describe('all commands', () => {
  const leaves = (command: Command): readonly Command[] =>
    command.commands.length === 0 ? [command] : command.commands.flatMap(leaves);

  test('print JSON when they are asked to, unless they run a gateway, write a page, serve scripts or are refused', async () => {
    const without = leaves(await buildProgram())
      .filter(({ options }) => !options.some((option) => ['json', 'format'].includes(option.name())))
      .map((command) => command.name());
    expect(without.toSorted()).toEqual([
      'agent',
      'config',
      'connect',
      'decode',
      'exec',
      'export',
      'html',
      'intention',
      'peering',
      'resource',
      'script-facts',
      'swap',
      'troubleshoot',
    ]);
  });

  test('have helps whose lines end where a sentence or the line is full', async () => {
    for (const command of leaves(await buildProgram())) {
      let help = '';
      command.configureOutput({ writeOut: (text) => (help += text) });
      command.outputHelp();
      const lines = reflow(help, 110).split('\n');
      const broken = lines.filter(
        (line, i) => /^[A-Z].*[a-z,]$/.test(line) && line.length < 80 && /^[a-z]/.test(lines[i + 1] ?? ''),
      );
      expect(broken).toEqual([]);
    }
  });

  test.each(['exec', 'connect', 'config', 'intention'])(
    '%s says in one line why it is not there',
    async (name) => {
      const ran = await grapevine(name, 'anything', '-at=all');
      expect(ran).toMatchObject({ code: 1, out: '' });
      expect(ran.err).toMatch(new RegExp(`^${name}: Grapevine .*\\.\\n$`));
    },
  );
});

describe('a shell that completes', () => {
  test.each([
    ['grapevine sn', 'snapshot'],
    ['grapevine kv ', 'delete export get history import put undo'],
    ['grapevine kv put -ac', '-acquire'],
    ['grapevine kv put --ac', '--acquire'],
    ['grapevine help zone t', 'takeover'],
    ['grapevine migrate contested -keep-h', '-keep-here'],
    ['grapevine nothing ', ''],
  ])('%j gets %j', async (line, candidates) => {
    process.env['COMP_LINE'] = line;
    try {
      expect((await grapevine()).out.trim().split('\n').join(' ')).toBe(candidates);
    } finally {
      delete process.env['COMP_LINE'];
    }
  });

  test.each(['-autocomplete-install', '-autocomplete-uninstall'])(
    '%s does not stop a script, and names the command to use',
    async (flag) => {
      expect(await grapevine(flag)).toMatchObject({
        code: 0,
        err: expect.stringContaining('help completion'),
      });
    },
  );

  test('bash asks the program once its line is there', async () => {
    const { out } = await grapevine('completion', 'bash');
    const ran = spawnSync('bash', ['-c', `${out}\ncomplete -p grapevine`], { encoding: 'utf8' });
    expect(ran.stdout).toBe("complete -o default -C 'grapevine' grapevine\n");
  });
});

describe('who looks for a real Consul', () => {
  const found = (env: Readonly<Record<string, string>>) =>
    spawnSync(join(root, 'scripts/real-consul.sh'), { encoding: 'utf8', env: { ...process.env, ...env } });

  test('does not take a link to this program for one', async () => {
    const [, ...before] = gatewayCommand();
    const [links, real] = [join(directory, 'links'), join(directory, 'real')];
    await Promise.all([mkdir(links), mkdir(real)]);
    // As the link would answer, without the Node that it needs.
    await writeFile(join(links, 'consul'), "#!/bin/sh\necho 'Consul v1.21.4'\necho 'Grapevine v0.1.0'\n", {
      mode: 0o755,
    });
    await writeFile(join(real, 'consul'), "#!/bin/sh\necho 'Consul v1.21.4'\n", { mode: 0o755 });
    const PATH = `${links}:${real}:${process.env['PATH']}`;
    expect(found({ CONSUL_BIN: '', PATH }).stdout).toBe(`${join(real, 'consul')}\n`);
    const refused = found({ CONSUL_BIN: join(links, 'consul') });
    expect(refused.status).toBe(1);
    expect(refused.stderr).toContain('which is Grapevine');

    const link = join(directory, 'consul');
    await symlink(before.at(-1) ?? '', link);
    const [node, ...loader] = [process.execPath, ...before.slice(0, -1)];
    expect(spawnSync(node, [...loader, link, 'version'], { encoding: 'utf8' }).stdout).toMatch(
      /^Consul v[\d.]+\nGrapevine v/,
    );
  });
});

describe('version and keygen', () => {
  test.each([[['version']], [['-v']], [['--version']]])(
    '%j prints the version of the package',
    async (args) => {
      const ran = await grapevine(...args);
      expect(ran).toMatchObject({ code: 0, err: '' });
      expect(ran.out).toMatch(
        /^Grapevine v\d+\.\d+\.\d+\nSpeaks Consul's HTTP API.*\nCommit ([\da-f]{8}|unknown)/,
      );
    },
  );

  test('the version comes as JSON too', async () => {
    const ran = await grapevine('version', '-format', 'json');
    expect(JSON.parse(ran.out)).toMatchObject({ Version: expect.stringMatching(/^\d+\.\d+\.\d+$/) });
  });

  test('keys are 32 bytes, each another one', async () => {
    const [one, other] = await Promise.all([grapevine('keygen'), grapevine('keygen')]);
    expect(Buffer.from(one.out, 'base64')).toHaveLength(32);
    expect(one.out).not.toBe(other.out);
  });
});

describe('validate', () => {
  async function file(name: string, text: string): Promise<string> {
    const path = join(directory, name);
    await writeFile(path, text);
    return path;
  }

  test('says that a valid configuration is valid, and what of it has no effect', async () => {
    const path = await file('good.hcl', 'data_dir = "/x" bind_addr = "127.0.0.1" connect { enabled = true }');
    expect(await grapevine('validate', path)).toEqual({
      code: 0,
      out: 'Accepted, without effect in Grapevine: connect\nConfiguration is valid!\n',
      err: '',
    });
    expect(await grapevine('validate', '-quiet', path)).toEqual({ code: 0, out: '', err: '' });
  });

  test('says what is wrong with one that is not', async () => {
    const path = await file('bad.json', '{"data_dir": "/x", "bind_addr": "127.0.0.1", "datacenter": "a b"}');
    expect(await grapevine('validate', path)).toEqual({
      code: 1,
      out: '',
      err: `Config validation failed: datacenter cannot be "a b". Please use only [a-z0-9-_] (in ${path})\n`,
    });
  });

  test.each([
    ['encrypted gossip', 'retry_join = ["10.0.0.1"] bind_addr = "10.0.0.2"', 'retry_join asks for gossip at'],
    [
      'a check that can run',
      'service { name = "web" check { http = "http://x" } }',
      'Failed to register service',
    ],
    [
      'the service of a check',
      'bind_addr = "127.0.0.1" check { name = "a" ttl = "1s" service_id = "b" }',
      'Failed to register check',
    ],
  ])('refuses what an agent refuses: it needs %s', async (need, text, why) => {
    const path = await file(
      'refused.hcl',
      `data_dir = "${directory}/${need}" advertise_addr = "10.0.0.2" ${text}`,
    );
    const [validated, started] = [
      await grapevine('validate', path),
      await grapevine('agent', '-config-file', path),
    ];
    expect([validated.code, started.code]).toEqual([1, 1]);
    expect(validated.err).toContain(`Config validation failed: ${why}`);
    expect(started.out).toContain(validated.err.replace('Config validation failed: ', '').trim());
  });

  test('warns of files that an agent would need on this machine', async () => {
    const path = await file(
      'files.hcl',
      'data_dir = "/x" bind_addr = "127.0.0.1" ports { https = 8501 } cert_file = "/none" key_file = "/none"',
    );
    const { code, out } = await grapevine('validate', path);
    expect([code, out]).toEqual([0, expect.stringContaining('an agent would not start: cert_file "/none"')]);
  });
});

test('an agent with a wrong configuration does not start', async () => {
  const ran = await grapevine('agent', '-datacenter', 'a b', '-bind=127.0.0.1', '-data-dir', '/x');
  expect(ran).toEqual({
    code: 1,
    out: '',
    err: '==> datacenter cannot be "a b". Please use only [a-z0-9-_] (on the command line)\n',
  });
});

describe('commands that ask a gateway', () => {
  let server: Server;
  let address: string;
  const asked: string[] = [];

  beforeAll(async () => {
    const member = {
      Name: 'n1',
      Addr: '127.0.0.1',
      Port: 8301,
      Status: 1,
      Tags: { role: 'consul', dc: 'dc1' },
    };
    server = createServer((request, response) => {
      asked.push(`${request.method} ${request.url}`);
      if (request.url?.startsWith('/v1/agent/members') === true) response.end(JSON.stringify([member]));
      else if (request.url === '/v1/agent/self')
        response.end(JSON.stringify({ Stats: { agent: { checks: '1' } } }));
      else if (request.url === '/v1/agent/leave') response.writeHead(403).end('Permission denied');
      else response.end();
    });
    address = join(directory, 'gateway.sock');
    server.listen(address);
    await once(server, 'listening');
  });

  afterAll(async () => {
    server.close();
    await once(server, 'close');
  });

  test.each<readonly [args: readonly string[], request: string, ran: Partial<Ran>]>([
    [['reload'], 'PUT /v1/agent/reload', { code: 0, out: 'Configuration reload triggered\n', err: '' }],
    [['info'], 'GET /v1/agent/self', { code: 0, out: 'agent:\n\tchecks = 1\n', err: '' }],
    [
      ['leave'],
      'PUT /v1/agent/leave',
      {
        code: 1,
        out: '',
        err: expect.stringMatching(
          /^Error leaving: Unexpected response code: 403 \(Permission denied\)\nHint: /,
        ) as unknown as string,
      },
    ],
    [
      ['members', '-wan', '-status=failed'],
      'GET /v1/agent/members?segment=_all&wan=1',
      { code: 2, out: '', err: '' },
    ],
    [
      ['members'],
      'GET /v1/agent/members?segment=_all',
      { code: 0, out: expect.stringMatching(/^Node +Address.*\nn1 /) as unknown as string },
    ],
  ])('%j', async (args, request, ran) => {
    asked.length = 0;
    expect(await grapevine(...args, '-http-addr', `unix://${address}`)).toMatchObject(ran);
    // What is not there is a Consul's, and then these commands do without.
    expect(asked.filter((each) => !each.includes('/v1/grapevine/'))).toEqual([request]);
  });
});
