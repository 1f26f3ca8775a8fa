import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { officialConsul } from '../../scripts/demo/official-consul.ts';
import { type CommandResult, projectRoot, runCommand } from '../support/agent-process.ts';
import { stepsOf } from './typed-page.ts';

// A mock of the releases on loopback. Its archive, made with zip(1), has a licence and a script that prints a version.

const archive = readFileSync(join(__dirname, 'consul-release.zip'));
const sum = createHash('sha256').update(archive).digest('hex');
const names = ['darwin_arm64', 'linux_amd64', 'windows_amd64'].map(
  (platform) => `consul_1.21.4_${platform}.zip`,
);
const base = '/consul/1.21.4/';

let files: Map<string, Buffer | string>;
let asked: string[];
let cache: string;
let pinnedSums: Record<string, string>;
let warnings: string[];
const mock = createServer(({ url = '' }, response) => {
  asked.push(url);
  const file = files.get(url.replace(base, ''));
  response.writeHead(file === undefined ? 404 : 200).end(file);
});
// On a busy machine the server would close an idle connection just as the client uses it again.
mock.keepAliveTimeout = 0;
const mockUrl = (): string => `http://127.0.0.1:${(mock.address() as AddressInfo).port}`;
const fetchFor = (platform: NodeJS.Platform, arch: string): Promise<string> =>
  officialConsul({
    releases: mockUrl(),
    cache,
    platform,
    arch,
    pinnedSums,
    warn: (text) => warnings.push(text),
  });

beforeAll(() => new Promise<void>((resolve) => mock.listen(0, '127.0.0.1', resolve)));
beforeEach(() => {
  files = new Map(names.map((name) => [name, archive]));
  files.set('consul_1.21.4_SHA256SUMS', names.map((name) => `${sum}  ${name}\n`).join(''));
  asked = [];
  pinnedSums = {};
  warnings = [];
  cache = mkdtempSync(join(tmpdir(), 'official-consul-'));
});
afterEach(() => rmSync(cache, { recursive: true }));
afterAll(() => void mock.close());

test.each([
  ['darwin', 'arm64', names[0], 'consul'],
  ['linux', 'x64', names[1], 'consul'],
  ['win32', 'x64', names[2], 'consul.exe'],
] as const)('%s on %s gets %s, once, as a program that runs', async (platform, arch, name, program) => {
  const path = await fetchFor(platform, arch);
  expect([basename(path), execFileSync(path, { encoding: 'utf8' })]).toEqual([program, 'Consul v1.21.4\n']);
  expect(await fetchFor(platform, arch)).toBe(path);
  expect(asked).toEqual([`${base}consul_1.21.4_SHA256SUMS`, `${base}${name}`]);
  expect(warnings).toEqual([expect.stringContaining(`no pinned hash for ${name}`)]);
});

test("with a pinned hash the server's checksums are not asked for", async () => {
  pinnedSums = { linux_amd64: sum };
  await fetchFor('linux', 'x64');
  expect([asked, warnings]).toEqual([[`${base}${names[1]}`], []]);
});

test('the tests find what the demo has fetched', async () => {
  const path = await fetchFor('linux', 'x64');
  const script = join(projectRoot(), 'scripts/real-consul.sh');
  const found = execFileSync('/bin/bash', [script], {
    encoding: 'utf8',
    env: { PATH: cache, GRAPEVINE_CACHE_DIR: cache },
  });
  expect(found).toBe(`${path}\n`);
});

test.each<[string, () => unknown, RegExp]>([
  [
    'an archive with another checksum',
    () => files.set(names[1] ?? '', Buffer.concat([archive, Buffer.from('x')])),
    /is published, so it was not used/,
  ],
  [
    'an archive that matches its published checksum, but not the pinned one',
    () => (pinnedSums = { linux_amd64: '0'.repeat(64) }),
    /is pinned, so it was not used/,
  ],
  [
    'missing checksums',
    () => files.delete('consul_1.21.4_SHA256SUMS'),
    /SHA256SUMS could not be fetched \(status 404\)/,
  ],
  [
    'a platform without a release',
    () => files.set('consul_1.21.4_SHA256SUMS', `${sum}  ${names[0]}\n`),
    /no release for this platform/,
  ],
])('%s leaves nothing behind, and is named', async (_, spoil, reason) => {
  spoil();
  await expect(fetchFor('linux', 'x64')).rejects.toThrow(reason);
  expect(readdirSync(cache)).toEqual([]);
});

describe("on a machine without Consul, whose mirror lacks Debian's package,", () => {
  function typed(commands: string, env = {}): Promise<CommandResult> {
    return runCommand('/bin/bash', ['-c', commands], {
      cwd: projectRoot(),
      env: {
        // Hides a Consul on the PATH. Its directory may be /usr/bin, which the scripts need.
        'BASH_FUNC_type%%': '() { false; }',
        CONSUL_BIN: '',
        GRAPEVINE_CACHE_DIR: cache,
        GRAPEVINE_DEBIAN_MIRROR: `${mockUrl()}/debian`,
        GRAPEVINE_CONSUL_RELEASES: mockUrl(),
        no_proxy: '127.0.0.1',
        ...env,
      },
    });
  }

  test("real-consul.sh fetches HashiCorp's release, and prints only its path", async () => {
    // The mock's archive would be refused for a processor that has a pinned hash.
    const NODE_OPTIONS = "--import=data:text/javascript,Object.defineProperty(process,'arch',{value:'ia32'})";
    const name = `consul_1.21.4_${process.platform}_386.zip`;
    files.set(name, archive).set('consul_1.21.4_SHA256SUMS', `${sum}  ${name}\n`);
    expect(await typed('"$(scripts/real-consul.sh)"', { NODE_OPTIONS })).toMatchObject({
      code: 0,
      stdout: 'Consul v1.21.4\n',
    });
  });

  test("the README's first step starts nothing if the release cannot be fetched either, and names both causes", async () => {
    files.clear();
    const step = stepsOf('README.md').find(({ commands }) => commands.includes('real-consul.sh'));
    expect(await typed(`${step?.commands}echo "exit code $?, jobs: $(jobs)"`)).toMatchObject({
      stdout: 'exit code 1, jobs: \n',
      stderr: expect.stringMatching(/HashiCorp's release: .*status 404.*Debian's package: .*set CONSUL_BIN/s),
    });
  });
});
