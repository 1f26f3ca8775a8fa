import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import type { Command } from 'commander';
import { buildProgram, main } from '../../cli/main.ts';
import { TestAuthority } from '../support/certificates.ts';
import { startGateway, type GatewayProcess } from '../support/gateway-process.ts';
import { takePortBlock, type PortBlock } from '../support/port-block.ts';

// Every command that asks a server is found in the program itself, so a new one is tested too.

const id = '11111111-aaaa-4bbb-8ccc-222222222222';
const unknownToken = '-token=33333333-aaaa-4bbb-8ccc-222222222222';
const gossipKey = 'pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s=';
const authority = new TestAuthority();
const file = (name: string): string => join(authority.directory, name);

/** What a command needs before it sends a request, by a pattern of its name. Others get `x` for each operand that they require. */
const needs: readonly (readonly [RegExp, string])[] = [
  [/^acl auth-method create/, '-name=x -type=jwt'],
  [/^acl binding-rule create/, '-method=x -bind-name=x'],
  [/^acl (policy|role|token) create/, '-description=x -name=x -service-identity=x'],
  [/^acl templated-policy/, '-name=builtin/dns'],
  [/^acl auth-method/, '-name=x'],
  [/^acl .* (read|update|delete|clone)/, `-id=${id}`],
  [/^acl set-agent-token/, 'default x'],
  [/^debug/, `-output=${file('debug')}`],
  [/^event/, '-name=x'],
  [/^keyring$/, '-list'],
  [/^keyring (install|use|remove)/, gossipKey],
  [/^kv import/, '[{"key":"x"}]'],
  [/^kv (get|put|delete|history)|^force-leave|^join|^rtt|^why/, 'x'],
  [/^kv undo/, `x -from=${file('saved')}`],
  [/^lock/, 'x true'],
  [/^login/, `-method=x -bearer-token-file=${file('input')} -token-sink-file=${file('sink')}`],
  [/^maint/, '-enable'],
  [/^migrate run/, '-to=mirror'],
  [/^migrate phase/, 'x mirror'],
  [/^migrate breaker/, 'x allow'],
  [/^migrate (pause|accept-source)/, '-reason=x'],
  [/^migrate repair/, `-from=${file('input')}`],
  [/^operator raft remove-peer/, '-id=x'],
  [/^script-facts/, 'phases'],
  [/^services register/, '-name=x'],
  [/^services deregister/, '-id=x'],
  [/^snapshot save/, file('archive')],
  [/^snapshot restore/, file('saved')],
  [/^zone takeover/, '-reason=x x'],
  [/^watch/, '-type=key -key=x'],
];

interface Line {
  readonly name: string;
  readonly args: readonly string[];
}

function linesBelow(command: Command, path: readonly string[]): readonly Line[] {
  const below = command.commands.flatMap((each) => linesBelow(each, [...path, each.name()]));
  const has = (flag: string): boolean =>
    command.options.some(({ long }) => long === `-${flag.split('=')[0]}`);
  // For `assess` and `try` that address is Consul's.
  if (!has('-http-addr') || ['assess', 'try'].includes(command.name())) return below;
  const name = path.join(' ');
  const needed = needs.find(([pattern]) => pattern.test(name))?.[1].split(' ');
  const operands = command.registeredArguments.filter(({ required }) => required).map(() => 'x');
  return [{ name, args: needed?.filter((word) => !word.startsWith('-') || has(word)) ?? operands }, ...below];
}

async function stderrOf(args: readonly string[]): Promise<string> {
  const said: unknown[] = [];
  const spies = [
    jest.spyOn(console, 'error').mockImplementation((text: unknown) => void said.push(text)),
    jest.spyOn(console, 'log').mockImplementation(() => undefined),
  ];
  try {
    await main(args);
    return said.join('\n');
  } finally {
    process.exitCode = undefined;
    for (const spy of spies) spy.mockRestore();
  }
}

// Commands that run until they are signalled leave their listeners behind.
process.setMaxListeners(0);

let gateway: GatewayProcess;
let ports: PortBlock;
const webServer = createServer((_, response) => response.writeHead(404).end('<!DOCTYPE html><p>Not Found'));
const at = (port: number, scheme = 'http'): string => `${scheme}://127.0.0.1:${port}`;

beforeAll(async () => {
  writeFileSync(file('input'), '{"key":"x"}');
  ports = await takePortBlock();
  const { certFile, keyFile } = authority.issue('gateway');
  const acl = { enabled: true, default_policy: 'deny', tokens: { initial_management: id, default: id } };
  gateway = await startGateway({
    config: {
      acl,
      encrypt: gossipKey,
      cert_file: certFile,
      key_file: keyFile,
      ports: { https: ports.port(0) },
    },
  });
  await stderrOf(['snapshot', 'save', `-http-addr=${gateway.url}`, file('saved')]);
  await fetch(`${gateway.url}/v1/agent/token/default`, { method: 'PUT', body: '{"Token":""}' });
  await new Promise<void>((resolve) => webServer.listen(0, '127.0.0.1', resolve));
}, 60_000);
afterAll(async () => {
  webServer.close();
  await Promise.all([gateway.stop(), ports.release()]);
  authority.remove();
});

/** They need no permission here, or take no token. `watch` prints the hint, and tries again for ever as in Consul. */
const tokenless =
  /^(catalog datacenters|acl bootstrap|acl translate-rules|login|logout|services deregister|watch)$/;

describe('every command that asks a gateway says the cause and the next step', () => {
  test.each<[string, () => readonly string[], RegExp, RegExp?]>([
    ['no token', () => [`-http-addr=${gateway.url}`], /^Hint: .*no token was sent.* with -token/m, tokenless],
    [
      'a wrong token',
      () => [`-http-addr=${gateway.url}`, unknownToken],
      /^Hint: .*does not know this token/m,
      tokenless,
    ],
    [
      'a closed port',
      () => [`-http-addr=${at(ports.port(1))}`],
      /connection refused \(is a gateway running there\?/,
    ],
    ['the port of gossip', () => [`-http-addr=${at(gateway.ports.serfLan)}`], /^Hint: .*port 8500/m],
    [
      "a web server's port",
      () => [`-http-addr=${at((webServer.address() as AddressInfo).port)}`],
      /^Hint: a web server/m,
    ],
    [
      'https against http',
      () => [`-http-addr=${at(gateway.httpPort, 'https')}`],
      /^Hint: .*use http:\/\/127/m,
    ],
    ['http against https', () => [`-http-addr=${at(ports.port(0))}`], /^Hint: .*use https:\/\/127/m],
  ])(
    'for %s',
    async (_, flags, wanted, exempt = /^acl translate-rules$/) => {
      const lines = linesBelow(await buildProgram(), []).filter(({ name }) => !exempt.test(name));
      const without: string[] = [];
      for (const { name, args } of lines) {
        const said = await stderrOf([...name.split(' '), ...flags(), ...args]);
        if (!wanted.test(said)) without.push(`${name}: ${said}`);
      }
      expect(lines.length).toBeGreaterThan(80);
      expect(without).toEqual([]);
    },
    120_000,
  );

  test('and says nothing more where all is well', async () => {
    expect(
      await stderrOf(['kv', 'get', `-http-addr=${gateway.url}`, `-token=${id}`, '-recurse', 'none/']),
    ).toBe('');
  });
});

describe.each(['assess', 'try', 'migrate copy', 'migrate compare', 'migrate acl'])(
  '%s says the cause and the next step',
  (name) => {
    const from = (address: string, ...more: readonly string[]): Promise<string> =>
      stderrOf([
        ...name.split(' '),
        `-from=${address}`,
        ...(name === 'migrate compare' ? [`-out=${file('report')}`] : []),
        ...(name.includes(' ') ? [`-to=${at(gateway.httpPort).replace('127.0.0.1', 'localhost')}`] : []),
        ...more,
      ]);

    test('for no token, a wrong one, and https against http', async () => {
      expect(await from(gateway.url)).toMatch(/no token was sent/);
      expect(await from(gateway.url, unknownToken)).toMatch(/does not know this token/);
      // `migrate acl` asks the gateway first.
      const secure = at(gateway.httpPort, 'https');
      const said = await (name === 'migrate acl'
        ? from(gateway.url, `-to=${secure}`)
        : from(secure, `-token=${id}`));
      expect(said).toMatch(/does not speak TLS: use http:\/\/127/);
    }, 60_000);
  },
);
