import { generateKeyPairSync, sign } from 'node:crypto';
import { mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll } from '@jest/globals';
import { runCommand, type CommandResult } from '../../support/agent-process.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { consulBinary, startRealConsul, type RealConsul } from '../../support/real-consul.ts';
import type { Case } from './case.ts';
import { files, gossipKey } from './cases.ts';

export type Program = readonly [command: string, ...before: readonly string[]];

/** May do everything on the server of these tests. */
const token = '11111111-1111-1111-1111-111111111111';

export interface SameServer {
  readonly consul: Program;
  /** This program, called by a link of the name `consul`. */
  readonly own: Program;
  readonly server: RealConsul;
  readonly directory: string;
  readonly env: Readonly<Record<string, string>>;
  /** Where a program runs, and leaves its files. */
  ownDirectory(program: Program): string;
  run(program: Program, command: Case): Promise<CommandResult>;
}

/** A real Consul with ACLs on, a directory with the files of the cases, and both programs. */
export function sameServer(): SameServer {
  let directory = '';
  let server: RealConsul | undefined;
  let own: Program = [''];

  beforeAll(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-as-consul-'));
    for (const [name, text] of Object.entries({ ...files, ...identity(), token })) {
      await writeFile(join(directory, name), text);
    }
    for (const name of ['of-consul', 'own']) await mkdir(join(directory, name));
    const [node, ...before] = gatewayCommand();
    await symlink(before.at(-1)?.replace('file://', '') ?? '', join(directory, 'consul'));
    own = [node, ...before.slice(0, -1), join(directory, 'consul')];
    server = await startRealConsul({
      config: {
        node_name: 'agent-one',
        encrypt: gossipKey,
        acl: { enabled: true, default_policy: 'allow', tokens: { master: token } },
        addresses: { http: `127.0.0.1 unix://${directory}/consul.sock` },
      },
    });
  }, 90_000);

  afterAll(async () => {
    await server?.stop();
    await rm(directory, { recursive: true, force: true });
  }, 90_000);

  const running = (): RealConsul => {
    if (server === undefined) throw new Error('the server runs while its tests do');
    return server;
  };
  return {
    consul: [consulBinary()],
    get own() {
      return own;
    },
    get server() {
      return running();
    },
    get directory() {
      return directory;
    },
    get env() {
      return { CONSUL_HTTP_ADDR: running().url, CONSUL_HTTP_TOKEN: token, SHELL: '/bin/sh' };
    },
    ownDirectory: (program) => join(directory, program.length === 1 ? 'of-consul' : 'own'),
    run([command, ...before], { args, stdin, env = {} }) {
      const placed = (text: string): string => text.replaceAll('{dir}', directory);
      const given = Object.entries(env).map(([name, value]) => [name, placed(value)]);
      return runCommand(command, [...before, ...args.map(placed)], {
        cwd: this.ownDirectory([command, ...before]),
        ...(stdin === undefined ? {} : { stdin }),
        env: { ...this.env, ...(Object.fromEntries(given) as Record<string, string>) },
      });
    },
  };
}

/** An identity that an auth method of type jwt accepts, and the settings of that method. */
function identity(): Readonly<Record<string, string>> {
  const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const part = (value: object): string => Buffer.from(JSON.stringify(value)).toString('base64url');
  const seconds = Math.floor(Date.now() / 1000);
  const claims = {
    iss: 'tests',
    aud: 'consul',
    sub: 'web',
    iat: seconds,
    nbf: seconds - 60,
    exp: seconds + 3600,
  };
  const signed = `${part({ alg: 'ES256', typ: 'JWT' })}.${part(claims)}`;
  const signature = sign('sha256', Buffer.from(signed), { key: privateKey, dsaEncoding: 'ieee-p1363' });
  return {
    jwt: `${signed}.${signature.toString('base64url')}`,
    'jwt.json': JSON.stringify({
      JWTSupportedAlgs: ['ES256'],
      BoundAudiences: ['consul'],
      BoundIssuer: 'tests',
      JWTValidationPubKeys: [publicKey.export({ type: 'spki', format: 'pem' })],
      ClaimMappings: { sub: 'who' },
    }),
  };
}

/** Where this program says more than Consul's. */
const ownHints =
  /\.(?: Did you mean [^?]*\?)? Run `consul help[^`]*` for usage\.| \(is a gateway running there\?[^)]*\)| \(use http, https or unix\)/g;

/** What is new in every run (ids, indexes, times, hashes) gets a name. JSON is compared as data, without what is empty. */
export function comparable({ code, stdout, stderr }: CommandResult, { same = 'all' }: Case): unknown {
  if (same === 'code') return { code };
  const out = /^[[{]/.test(stdout) ? dataOf(stdout) : named(stdout);
  return same === 'stdout'
    ? { code, out }
    : { code, out, error: named(stderr.replaceAll(ownHints, '').split('\n')[0] ?? '') };
}

function dataOf(text: string): unknown {
  try {
    return withoutEmpty(JSON.parse(named(text).replaceAll(/: (<\w+>|\d+)/g, ': "$1"')));
  } catch {
    return named(text);
  }
}

function withoutEmpty(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(withoutEmpty);
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(
    Object.entries(value)
      .map(([name, field]) => [name, withoutEmpty(field)] as const)
      .filter(([, field]) => !isEmpty(field)),
  );
}

function isEmpty(value: unknown): boolean {
  if (typeof value === 'object' && value !== null) return Object.keys(value).length === 0;
  return value === null || value === '' || value === '0' || value === '0s' || value === false;
}

function named(text: string): string {
  return text
    .replaceAll(/[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}/g, '<uuid>')
    .replaceAll(/\d{4}-\d\d-\d\d[T ][\d:.]+(Z| \+0000 UTC)/g, '<time>')
    .replaceAll(/((?:Create|Modify) ?Index"?:? *)\d+/g, '$1<index>')
    .replaceAll(/(Hash"?: +"?)[\w+/=]+/g, '$1<hash>')
    .replaceAll(/(to index |Index +|reset index: )\d+/g, '$1<index>')
    .replaceAll(/(leader +true +3 +)\d+ +/g, '$1<index> ')
    .replaceAll(/(ID +)\d+-\d+-\d+/g, '$1<snapshot>')
    .replaceAll(/(Size +)\d+/g, '$1<size>')
    // Consul lists the keys of a keyring in any order.
    .replaceAll(/(?:^ +[\w+/]{43}= \[.*\]\n)+/gm, (keys) => keys.split('\n').toSorted().join('\n'));
}
