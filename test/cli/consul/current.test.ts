import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { mkdtemp, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { refusedSummary } from '../../../cli/consul/refused.ts';
import { buildProgram } from '../../../cli/main.ts';
import type { CommandResult } from '../../support/agent-process.ts';
import { gatewayCommand, startGateway, type GatewayProcess } from '../../support/gateway-process.ts';
import { run } from './case.ts';
import { currentConfig, currentScripts } from './cases-current.ts';
import { recordingFile, runCases, writeCaseFiles, type Recording } from './recording.ts';
import { comparable } from './support.ts';

const recording = JSON.parse(readFileSync(recordingFile, 'utf8')) as Recording;

/** See the known difference `usage-kinds`. */
function withoutNewKind(result: CommandResult): CommandResult {
  return { ...result, stdout: result.stdout.replaceAll(/^.*inference-gateway +0\n/gm, '') };
}

test(`every command and flag of Consul ${recording.version} is implemented, or refused with a reason`, async () => {
  const program = await buildProgram();
  const missing = Object.entries(recording.flags).flatMap(([path, flags]) => {
    let command = program;
    for (const name of path.split(' ')) {
      const next = command.commands.find((each) => each.name() === name);
      if (next === undefined) return [path];
      if (next.summary() === refusedSummary) return [];
      command = next;
    }
    const known = ['', ...command.options.map((option) => option.name())];
    return flags.split(' ').flatMap((flag) => (known.includes(flag) ? [] : [`${path} -${flag}`]));
  });
  expect(missing).toEqual([]);
  expect(recording.flags['kv put']).toContain('modify-index');
});

describe('called as consul at a gateway', () => {
  let gateway: GatewayProcess;
  let directory: string;
  let program: readonly [string, ...string[]];

  beforeAll(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-as-consul-'));
    await writeCaseFiles(directory, Buffer.from(recording.archive, 'base64'));
    const [node, ...before] = gatewayCommand();
    await symlink(before.at(-1)?.replace('file://', '') ?? '', join(directory, 'consul'));
    program = [node, ...before.slice(0, -1), join(directory, 'consul')];
    gateway = await startGateway({ config: currentConfig });
  });

  afterAll(async () => {
    await gateway.stop();
    await rm(directory, { recursive: true });
  });

  const consul = async (line: string): Promise<CommandResult | undefined> =>
    (await runCases(program, [run(...line.split(' '))], gateway, directory))[0];

  test.each(Object.entries(currentScripts))(
    `%s: prints and exits as Consul ${recording.version}`,
    async (title, cases) => {
      const shown = (results: readonly CommandResult[] = []): unknown[] =>
        cases.map((each, i) => [
          each.args.join(' '),
          results[i] && comparable(withoutNewKind(results[i]), each),
        ]);
      expect(shown(await runCases(program, cases, gateway, directory))).toEqual(
        shown(recording.results[title]),
      );
    },
  );

  test.each([
    ['kv put -modify-index=3 a b', '-modify-index'],
    ['kv put -session=x a b', '-session'],
    ['kv get -recurse -separator=x a', '-separator'],
    ['services register -datacenter=other -name=web', '-datacenter'],
    ['services register -tag=x shop.json', '-tag'],
    ['maint now -enable', '"now -enable"'],
    ['snapshot save -append-filename=time a.snap', '-append-filename=time'],
  ])('%s warns that %s has no effect', async (line, what) => {
    expect(await consul(line)).toMatchObject({
      code: 0,
      stderr: expect.stringContaining(`${what} has no effect: `),
    });
  });

  test.each([
    ['peering list', 'no cluster peering'],
    ['services export -name=web', 'no cluster peering'],
    ['snapshot decode consul.snap', 'internal records'],
    ['debug -since=1h', 'hcdiag'],
  ])('%s is refused with the reason', async (line, reason) => {
    expect(await consul(line)).toMatchObject({ code: 1, stderr: expect.stringContaining(reason) });
  });

  test("snapshot inspect counts the keys in a gateway's archive by prefix", async () => {
    await consul('kv import -prefix=counted [{"key":"a/1"},{"key":"a/2"},{"key":"b"}]');
    await consul('snapshot save counted.snap');
    const result = await consul('snapshot inspect -kvdetails -kvfilter=counted/ -format=json counted.snap');
    expect(JSON.parse(result?.stdout ?? '')).toMatchObject({
      StatsKV: [
        { Name: 'counted/a', Count: 2 },
        { Name: 'counted/b', Count: 1 },
      ],
    });
  });

  test('a CA has the given name and cluster id', async () => {
    await consul('tls ca create -domain=shop -common-name=Shop -cluster-id=abc');
    const ca = new X509Certificate(readFileSync(join(directory, 'shop-agent-ca.pem')));
    expect([ca.subject, ca.subjectAltName]).toEqual(['CN=Shop\nO=Grapevine', 'URI:spiffe://abc.shop']);
  });
});
