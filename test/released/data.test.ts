import { cp, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { releases } from '../support/released.ts';
import { type CommandResult, runCommand } from '../support/agent-process.ts';
import { FleetClient } from '../support/fleet-client.ts';
import { gatewayCommand, type GatewayProcess, startGateway } from '../support/gateway-process.ts';

// Each folder beside this file is named after the commit whose gateways wrote it, and has:
// - `eu` and `us`: data directories of two gateways, stopped in the middle of a migration: `app/` is in cutover, and `app/us/`
//   was delegated to the gateway `us`;
// - what `eu` answered: all keys below `app/`, its zones, the migration's status, and a report;
// - of `de4e47c` also `archive.tgz`: an archive of another gateway, with keys, a held lock and services.
/** Exit code of `report diff`. */
const tooLittleData = 4;

interface Pair {
  readonly Key: string;
  readonly Value: string | null;
  readonly Flags: number;
}
interface Zone {
  readonly Prefix: string;
  readonly Owner: string;
  readonly Term: number;
  readonly Cause: string;
}
interface Rule {
  readonly of: string;
  readonly prefix: string;
  readonly phase: string;
  readonly step: number;
  readonly term: number;
}

describe.each(releases)('what gateways of %s stored', (commit) => {
  const stored = join(import.meta.dirname, commit);
  const read = async <T>(file: string): Promise<T> =>
    JSON.parse(await readFile(join(stored, file), 'utf8')) as T;
  let place: string;
  let eu: GatewayProcess;
  let us: GatewayProcess;
  let source: Server;

  beforeAll(async () => {
    source = await leaderlessConsul();
    const { port } = source.address() as AddressInfo;
    place = await mkdtemp(join(tmpdir(), 'grapevine-test-released-'));
    await cp(stored, place, { recursive: true });
    const start = (name: string, more: object): Promise<GatewayProcess> =>
      startGateway({
        dataDir: join(place, name),
        config: {
          node_name: name,
          grapevine: { region: name },
          migration: { source: `http://127.0.0.1:${port}` },
          ...more,
        },
      });
    eu = await start('eu', {});
    us = await start('us', { retry_join: [`127.0.0.1:${eu.ports.serfLan}`], retry_interval: '1s' });
    // Just started, it asks the others first how far the migration is.
    for (const { url } of [eu, us])
      await new FleetClient(url).untilAnswer('/v1/kv/app/k1', ({ status }) => status === 200);
  }, 120_000);
  afterAll(async () => {
    await Promise.all([eu?.stop(), us?.stop()]);
    source?.close();
    await rm(place, { recursive: true, force: true });
  });

  test('has all keys, at both gateways', async () => {
    const keys = await read<Pair[]>('app.kv.json');
    expect(keys.length).toBeGreaterThan(30);
    for (const { url } of [eu, us]) {
      const pairs = (await ask(`${url}/v1/kv/app/?recurse`)) as Pair[];
      expect(pairs.map(({ Key, Value, Flags }) => ({ Key, Value, Flags }))).toEqual(keys);
    }
  });

  test('has the same zones', async () => {
    const told = ({ Prefix, Owner, Term, Cause }: Zone): Zone => ({ Prefix, Owner, Term, Cause });
    const zones = (await ask(`${us.url}/v1/grapevine/zones`)) as Zone[];
    // The zone of rehearsals is no longer listed.
    const before = (await read<Zone[]>('zones.json')).filter(({ Prefix }) => Prefix !== '_gw/rehearsal/');
    expect(zones.map(told)).toEqual(before.map(told));
  });

  test('has the same phases of the migration', async () => {
    const told = ({ of, prefix, phase, step, term }: Rule): Rule => ({ of, prefix, phase, step, term });
    const status = (await ask(`${us.url}/v1/grapevine/migration/status`)) as { readonly rules: Rule[] };
    const { rules } = await read<{ readonly rules: Rule[] }>('migration-status.json');
    expect(status.rules.map(told)).toEqual(rules.map(told));
  });

  test('is written on: a key of each zone, through the other gateway', async () => {
    expect(await put(`${us.url}/v1/kv/app/k1`, 'newer')).toBe('true');
    expect(await put(`${eu.url}/v1/kv/app/us/k1`, 'newer')).toBe('true');
  });

  test('has a report that can be shown and compared with one of today', async () => {
    const old = join(stored, 'report.json');
    expect(await grapevine('report', 'show', old)).toMatchObject({ code: 0, stderr: '' });
    // The requests that failed while the gateways started would rightly count as harm.
    await put(`${eu.url}/v1/grapevine/migration/report/restart`, JSON.stringify({ reason: 'started' }));
    const today = join(place, 'today.json');
    await writeFile(today, JSON.stringify(await ask(`${eu.url}/v1/grapevine/migration/report`)));
    expect(await grapevine('report', 'diff', old, today)).toMatchObject({
      code: tooLittleData,
      stderr: '',
    });
  });
});

describe('an archive of de4e47c', () => {
  const stored = join(import.meta.dirname, 'de4e47c');

  test('is restored whole', async () => {
    // Of the same name as the gateway whose archive it is: sessions belong to its node.
    const gateway = await startGateway({ config: { node_name: 'g1' } });
    try {
      const restored = await grapevine(
        'snapshot',
        'restore',
        `-http-addr=${gateway.url}`,
        join(stored, 'archive.tgz'),
      );
      expect(restored).toMatchObject({ code: 0, stderr: '' });
      const session = 'a76ffe17-ae2d-4242-8745-fb0c26dda713';
      expect(await ask(`${gateway.url}/v1/kv/app/?recurse`)).toMatchObject([
        { Key: 'app/binary', Value: 'AP8BYWI=' },
        { Key: 'app/empty', Value: null },
        { Key: 'app/lock', Value: 'aGVsZA==', Session: session },
        { Key: 'app/plain', Value: 'b25l', Flags: 7 },
      ]);
      expect(await ask(`${gateway.url}/v1/session/info/${session}`)).toMatchObject([{ Name: 'holder' }]);
      expect(await ask(`${gateway.url}/v1/catalog/services`)).toMatchObject({ db: [] });
    } finally {
      await gateway.stop();
    }
  });
});

/** A source that tells that it has no ACLs, and nothing else. */
function leaderlessConsul(): Promise<Server> {
  const server = createServer(({ url }, response) => {
    const aboutAcl = url?.startsWith('/v1/acl/') === true;
    response.writeHead(aboutAcl ? 401 : 500).end(aboutAcl ? 'ACL support disabled' : 'No cluster leader');
  });
  return new Promise((resolve) => server.listen(0, '127.0.0.1', () => resolve(server)));
}

async function ask(url: string): Promise<unknown> {
  const response = await fetch(url);
  const text = await response.text();
  if (!response.ok) throw new Error(`${response.status}: ${text}`);
  return JSON.parse(text) as unknown;
}

async function put(url: string, body: string): Promise<string> {
  return (await fetch(url, { method: 'PUT', body })).text();
}

function grapevine(...args: readonly string[]): Promise<CommandResult> {
  const [command, ...before] = gatewayCommand();
  return runCommand(command, [...before, ...args]);
}
