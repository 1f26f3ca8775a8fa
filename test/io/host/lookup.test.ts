import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { decode, encode } from 'dns-packet';
import { Names } from '../../../src/io/host/lookup.ts';

const directory = mkdtempSync(join(tmpdir(), 'grapevine-test-names-'));
const records: Record<string, string> = {
  'db.two.test': '10.0.0.1',
  'a.b': '10.0.0.2',
  'a.b.one.test': '10.0.0.3',
};
const server = createSocket('udp4').on('message', (bytes, from) => {
  const { id, questions = [] } = decode(bytes);
  const { name = '', type } = questions[0] ?? {};
  if (name.toLowerCase().startsWith('silent')) return;
  const data = records[name.toLowerCase()];
  const answers = data !== undefined && type === 'A' ? [{ name, type, data }] : [];
  server.send(
    encode({ id, type: 'response', flags: data ? 0 : 3, questions, answers }),
    from.port,
    from.address,
  );
});

beforeAll(() => once(server.bind(0, '127.0.0.1'), 'listening'));
afterAll(() => {
  server.close();
  rmSync(directory, { recursive: true });
});

function namesWith(options: string, order = 'files dns'): Names {
  writeFileSync(join(directory, 'hosts'), '10.0.0.9 first Alias # db\nfd00::9 alias\n');
  writeFileSync(join(directory, 'resolv.conf'), `search one.test two.test\noptions ${options}\n`);
  writeFileSync(join(directory, 'nsswitch.conf'), `hosts: ${order}\n`);
  return new Names({
    directory,
    servers: [`127.0.0.1:${server.address().port}`],
    system: (name) => (name.startsWith('silent') ? new Promise(() => {}) : Promise.resolve(['system'])),
  });
}

test.each([
  ['ALIAS', 'ndots:1', ['10.0.0.9', 'fd00::9']],
  ['db', 'ndots:1', ['10.0.0.1']],
  ['a.b', 'ndots:1', ['10.0.0.2']],
  ['a.b', 'ndots:5', ['10.0.0.3']],
  ['a.b.', 'ndots:5', ['10.0.0.2']],
  ['printer.local', 'ndots:1', ['system']],
])('%s with %s resolves to %j', async (name, options, addresses) => {
  expect(await namesWith(options).addresses(name)).toEqual(addresses);
});

test('a changed hosts file counts at once, and an unusual order of sources is left to the system', async () => {
  const names = namesWith('');
  await names.addresses('first');
  writeFileSync(join(directory, 'hosts'), '10.0.0.8 first');
  expect(await names.addresses('first')).toEqual(['10.0.0.8']);
  expect(await namesWith('', 'dns files').addresses('first')).toEqual(['system']);
});

test("names that hang take one of the system's threads, and other names still resolve", async () => {
  const names = namesWith('timeout:1 attempts:1');
  const hanging = ['silent-1', 'silent-2'].map((name) => names.addresses(name));
  expect(names.addresses('silent-1')).toBe(hanging[0]);
  await expect(Promise.race(hanging)).rejects.toMatchObject({ code: 'EAI_AGAIN' });
  namesWith('');
  const others = await Promise.all(['first', 'db', 'printer.local'].map((name) => names.addresses(name)));
  expect(others.flat()).toEqual(['10.0.0.9', '10.0.0.1', 'system']);
});
