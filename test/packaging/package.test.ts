import { execFileSync } from 'node:child_process';
import {
  cpSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { type AgentProcess, projectRoot, runCommand, startAgent } from '../support/agent-process.ts';
import { AclCluster, root as management } from '../migration/acl/acl-cluster.ts';
import { policyOfHelp, runTry } from '../support/first-look.ts';
import { describeRealConsul, startRealConsul } from '../support/real-consul.ts';
import { copiesFromContext, readDockerStages } from './docker-files.ts';
import { skipMostGates } from '../support/skips.ts';

const root = projectRoot();
const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as { version: string };

let place: string;
/** A copy of the checkout, in which `npm pack` builds what it packs. */
let clone: string;
/** Where `npm install -g` put the program, and the link to it. */
let installed: string;
let program: string;
/** The directory of the Node that many machines have. Installations and the program find it first. */
let node20: string;
const onNode20 = (): { PATH: string } => ({ PATH: `${node20}:${process.env['PATH']}` });

beforeAll(async () => {
  place = await mkdtemp(join(tmpdir(), 'packaging-'));
  node20 = join(place, 'old/node_modules/.bin');
  await run('npm', ['install', '--prefix', 'old', `node-linux-${process.arch}@20.19.4`], place);
  clone = join(place, 'clone');
  cloneTo(clone);
  symlinkSync(join(root, 'node_modules'), join(clone, 'node_modules'));
  await run('npm', ['pack', '--pack-destination', place], clone);
  const prefix = join(place, 'prefix');
  await run('npm', ['install', '-g', '--prefix', prefix, `./grapevine-${version}.tgz`], place);
  installed = join(prefix, 'lib/node_modules/grapevine');
  program = join(prefix, 'bin/grapevine');
}, 300_000);
afterAll(async () => {
  await rm(place, { recursive: true });
});

/** What git has, or would have after a commit. */
function cloneTo(directory: string): void {
  const args = ['ls-files', '-z', '--cached', '--others', '--exclude-standard'];
  for (const file of execFileSync('git', args, { cwd: root, encoding: 'utf8' }).split('\0')) {
    if (file === '' || !existsSync(join(root, file))) continue;
    mkdirSync(dirname(join(directory, file)), { recursive: true });
    cpSync(join(root, file), join(directory, file));
  }
}

async function run(command: string, args: readonly string[], cwd: string): Promise<string> {
  // npm hands its settings on to what it runs: those of the tests' own `npm test` are not meant here.
  const env = Object.fromEntries(Object.keys(process.env).map((name) => [name, process.env[name] ?? '']));
  for (const name of Object.keys(env))
    if (/^npm_(config_local|package|lifecycle)/.test(name)) delete env[name];
  // npm has the locked packages in its cache, and need not ask the registry about each again.
  env['npm_config_prefer_offline'] = 'true';
  const ran = await runCommand(command, args, { cwd, env: { ...env, ...onNode20() } });
  if (ran.code !== 0) throw new Error(`${command} ${args.join(' ')}: ${ran.stdout}${ran.stderr}`);
  return ran.stdout;
}

describe('the program, installed from a package', () => {
  test('is one package, which brings only a Node', () => {
    expect(readdirSync(dirname(installed)).filter((name) => !name.startsWith('.'))).toEqual(['grapevine']);
    expect(readdirSync(join(installed, 'node_modules'))).toEqual(['.bin', `node-linux-${process.arch}`]);
    expect(readdirSync(installed).toSorted()).toEqual(
      [
        'CHANGELOG.md',
        'LICENSE',
        'README.md',
        'SECURITY.md',
        'deploy',
        'dist',
        'docs',
        'node_modules',
        'package.json',
      ].toSorted(),
    );
  });

  test('starts from anywhere, by the link that npm makes', async () => {
    expect(lstatSync(program).isSymbolicLink()).toBe(true);
    expect(await run(program, ['version'], '/')).toContain(`v${version}`);
  });

  test('has the documents that its messages and its README name, and the licences of what it is made of', () => {
    const texts = readdirSync(join(installed, 'dist/lib'))
      // What connects to clouds names documents of its makers.
      .filter((name) => name.endsWith('.js') && !/^(aws|azure|gce|k8s)/.test(name))
      .map((name) => readFileSync(join(installed, 'dist/lib', name), 'utf8'));
    texts.push(readFileSync(join(installed, 'README.md'), 'utf8'));
    const named = new Set(texts.flatMap((text) => text.match(/(?<![\w/])docs\/[\w/.-]+\.\w+/g) ?? []));
    expect([...named]).toEqual(expect.arrayContaining(['docs/zones.md', 'docs/runbook.md']));
    expect([...named].filter((path) => !existsSync(join(installed, path)))).toEqual([]);
    const licences = readFileSync(join(installed, 'dist/third-party-licences.txt'), 'utf8');
    for (const name of ['better-sqlite3', 'express', 'zod']) expect(licences).toMatch(`\n${name} `);
    expect(readFileSync(join(installed, 'dist/sbom.cdx.json'), 'utf8')).toContain('"pkg:npm/express@');
  });

  test('can notify systemd on every Linux for which it has SQLite', () => {
    for (const build of ['linux_arm64', 'linux_x64', 'musl_arm64', 'musl_x64'])
      expect(readdirSync(join(installed, 'dist/koffi', build))).toContain('koffi.node');
  });

  test('has SQLite for every platform', () => {
    expect(readdirSync(join(installed, 'dist/prebuilds')).toSorted()).toEqual(
      ['darwin', 'linux', 'linuxmusl', 'win32'].flatMap((os) => [`${os}-arm64.node`, `${os}-x64.node`]),
    );
  });
});

describeRealConsul('the program, installed from a package, beside a real Consul', migrates);

function migrates(): void {
  let consul: AgentProcess;
  let gateway: AgentProcess;

  beforeAll(async () => {
    consul = await startRealConsul();
    for (let i = 0; i < 50; i++) await put(consul, `app/key-${i}`, `value ${i}`);
    gateway = await startAgent({
      command: 'env',
      namePrefix: 'packed',
      startMsMax: 60_000,
      isServing: async (url, signal) =>
        (await fetch(`${url}/v1/kv/app/key-0`, { signal }).catch(() => undefined))?.ok === true,
      args: (configFile) => [
        `PATH=${onNode20().PATH}`,
        program,
        'agent',
        '-server',
        '-bootstrap',
        `-config-file=${configFile}`,
      ],
      config: ({ ports, dataDir, nodeName }) => ({
        node_name: nodeName,
        data_dir: dataDir,
        bind_addr: '127.0.0.1',
        ports: { http: ports.http, dns: ports.dns, server: ports.server, serf_lan: ports.serfLan },
        migration: { source: consul.url, limits: { hold: '10s' } },
      }),
    });
  }, 120_000);
  afterAll(async () => {
    await Promise.all([consul.stop(), gateway.stop()]);
  });

  async function put(agent: AgentProcess, key: string, value: string): Promise<void> {
    const answer = await fetch(`${agent.url}/v1/kv/${key}`, { method: 'PUT', body: value });
    expect(await answer.text()).toBe('true');
  }

  test('moves its keys over, and goes on without it', async () => {
    const migrate = (...args: readonly string[]): Promise<string> =>
      run(program, ['migrate', ...args, `-http-addr=${gateway.url}`], place);
    for (const phase of ['mirror', 'dual', 'shadow', 'local-reads', 'cutover', 'final']) {
      await migrate('phase', 'app/', phase, ...skipMostGates, '-reason', 'a test has no day of evidence');
    }
    await consul.kill();
    await put(gateway, 'app/key-0', 'decided here');
    const keys = (await (await fetch(`${gateway.url}/v1/kv/app/?recurse`)).json()) as { Value: string }[];
    const values = keys.map(({ Value }) => Buffer.from(Value, 'base64').toString()).toSorted();
    const wanted = ['decided here', ...Array.from({ length: 49 }, (_, i) => `value ${i + 1}`)];
    expect(values).toEqual(wanted.toSorted());
  }, 180_000);

  test('runs on its own Node in the process that was started, and exits with its own codes', async () => {
    expect(readlinkSync(`/proc/${gateway.pid}/exe`)).toBe(
      join(installed, `node_modules/node-linux-${process.arch}/bin/node`),
    );
    const nothing = ['report', 'show', 'missing.json'];
    expect(await runCommand(program, nothing, { env: onNode20() })).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('missing.json'),
    });
  });

  test('shows the pages that come with it', async () => {
    const page = await fetch(`${gateway.url}/ui/migration`);
    expect([page.status, await page.text()]).toEqual([200, expect.stringMatching(/^<!doctype html>/i)]);
  });
}

describeRealConsul(
  'the first look of getting-started.md, from an installed package against a real Consul with ACLs',
  () => {
    const cluster = new AclCluster();
    beforeAll(() => cluster.start({ default_policy: 'deny' }, {}), 120_000);
    afterAll(() => cluster.stop());

    test("takes three commands and a read token, and leaves Consul's keys unchanged", async () => {
      const headers = { 'X-Consul-Token': management };
      const read = async (url: string, path: string): Promise<string> => {
        const answer = await fetch(`${url}/v1/kv/${path}`, { headers });
        return `${answer.status} ${answer.headers.get('x-consul-index')} ${await answer.text()}`;
      };
      for (let i = 0; i < 5; i++) await cluster.put(`/v1/kv/app/key-${i}`, { i });
      const { secret } = await cluster.token(policyOfHelp(await run(program, ['help', 'assess'], place)));
      const before = await read(cluster.url(), '?recurse');
      const page = readFileSync(join(installed, 'docs/getting-started.md'), 'utf8');
      const [assess = [], trial = []] = ['assess', 'try'].map((name) => [
        ...(new RegExp(`grapevine (${name} -[^#\`\n]*)`).exec(page)?.[1] ?? '')
          .trim()
          .replace(/-from=\S+/, `-from=${cluster.url()}`)
          .split(/ +/),
        `-token=${secret}`,
      ]);

      const assessed = await run(program, [...assess, '-watch=1s'], place);
      expect(assessed).toMatch(/What would move\n {2}5 keys/);
      expect(assessed).not.toContain('the token lacks `');
      const clients = async (url: string): Promise<void> => {
        for (let i = 0; i < 5; i++) expect(await read(url, `app/key-${i}`)).toMatch(/^200 /);
      };
      const tried = await runTry([program, ...trial, '-json'], clients, place);
      expect(tried.code).toBe(0);
      writeFileSync(join(place, 'report.json'), tried.stdout);
      expect(await run(program, ['report', 'show', 'report.json'], place)).toMatch(
        /No lasting difference in [1-5] read/,
      );
      expect(await read(cluster.url(), '?recurse')).toBe(before);
    }, 180_000);
  },
);

describe('the program, installed from a repository', () => {
  test('starts, in place of the one that was there', async () => {
    const repository = join(place, 'repository');
    cloneTo(repository);
    const git = ['-c', 'user.name=test', '-c', 'user.email=test@example.com'];
    await run('git', ['init', '--quiet'], repository);
    await run('git', ['add', '--all'], repository);
    await run('git', [...git, 'commit', '--quiet', '--message=all'], repository);
    writeFileSync(join(installed, 'old'), '');
    await run('npm', ['install', '-g', '--prefix', join(place, 'prefix'), `git+file://${repository}`], place);
    expect(existsSync(join(installed, 'old'))).toBe(false);
    expect(lstatSync(installed).isDirectory()).toBe(true);
    expect(await run(program, ['version'], '/')).toContain(`v${version}`);
  }, 900_000);
});

describeRealConsul('the program, installed from a repository, beside a real Consul', migrates);

describe('the image', () => {
  test('has a program that runs, made as its first stage makes it of what that copies', async () => {
    const [build = [], image = []] = readDockerStages();
    const made = join(place, 'made');
    const laidOut = join(place, 'image');
    copyAll(copiesFromContext(build), made);
    symlinkSync(join(root, 'node_modules'), join(made, 'node_modules'));
    await run('npm', ['run', 'build'], made);
    copyAll(copiesFromContext(image), laidOut);
    cpSync(join(made, 'dist'), join(laidOut, 'dist'), { recursive: true });
    // The image has a Node of its own.
    const command = [`PATH=${dirname(process.execPath)}`, join(laidOut, 'dist/bin/grapevine.js'), 'version'];
    expect(await run('env', command, '/')).toContain(`v${version}`);
  }, 120_000);

  function copyAll(copies: ReadonlyMap<string, string>, directory: string): void {
    for (const [to, from] of copies) {
      mkdirSync(dirname(join(directory, to)), { recursive: true });
      cpSync(join(root, from), join(directory, to), { recursive: true });
    }
  }
});

describe('an older Node, where the package of a newer one is missing,', () => {
  test('ends the program in one line that says what to do', async () => {
    const bare = join(place, 'bare');
    cpSync(join(installed, 'dist'), bare, { recursive: true });
    const ran = await runCommand(join(node20, 'node'), [join(bare, 'bin/grapevine.js'), 'agent', '-dev']);
    expect(ran.code).toBe(1);
    expect(ran.stdout + ran.stderr).toMatch(
      /^grapevine needs Node 26 or later, and this is Node 20\.\d+\.\d+: install .+\n$/,
    );
  });
});
