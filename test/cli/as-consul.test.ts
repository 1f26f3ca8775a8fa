import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, jest, test } from '@jest/globals';
import { must } from '../../src/kernel/assert.ts';
import { runCommand, type CommandResult } from '../support/agent-process.ts';
import { gatewayCommand } from '../support/gateway-process.ts';

jest.setTimeout(60_000);

const place = mkdtempSync(join(tmpdir(), 'grapevine-link-'));
const [node, ...words] = gatewayCommand();
symlinkSync(must(words.at(-1)), join(place, 'consul'));
afterAll(() => rmSync(place, { recursive: true }));

const consul = (...args: readonly string[]): Promise<CommandResult> =>
  runCommand(node, [...words.slice(0, -1), join(place, 'consul'), ...args]);

function files(name: string, text: string): string {
  writeFileSync(join(place, `${name}.hcl`), `data_dir = "${join(place, name)}"\n${text}`);
  return join(place, `${name}.hcl`);
}

test("`consul agent` founds nothing beside a server's Raft data", async () => {
  mkdirSync(join(place, 'server/raft'), { recursive: true });
  const file = files('server', 'server = true\nbootstrap_expect = 1\nbind_addr = "127.0.0.1"');
  expect(await consul('agent', `-config-file=${file}`)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('Raft data'),
  });
});

test("`consul agent` makes no gateway of a client agent's files", async () => {
  const file = files('client', 'retry_join = ["127.0.0.1:1"]\nbind_addr = "127.0.0.1"');
  expect(await consul('agent', `-config-file=${file}`)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('files of a client agent'),
  });
});

test('only `consul validate` takes retry_join without a gossip key', async () => {
  const file = files('plain', 'retry_join = ["192.0.2.1"]\nbind_addr = "192.0.2.2"');
  expect((await consul('validate', file)).code).toBe(0);
  expect((await runCommand(node, [...words, 'validate', file])).stderr).toContain('unencrypted');
});
