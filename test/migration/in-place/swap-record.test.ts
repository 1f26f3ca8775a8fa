import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { runCommand } from '../../support/agent-process.ts';

const dataDir = mkdtempSync(join(tmpdir(), 'grapevine-swap-record-'));
afterAll(() => rmSync(dataDir, { recursive: true }));

test('a command and the gateway can record the end of a move at the same time', async () => {
  // Each writes until both have made 50 writes, so they overlap however late one starts.
  const script = `const { SwapRecord } = await import(process.argv[1]);
    const { existsSync, writeFileSync } = await import('node:fs');
    const [own, other] = process.argv.slice(2);
    process.on('exit', () => writeFileSync(own, ''));
    for (let n = 0; n <= 50 || !existsSync(other); n++) {
      new SwapRecord({ dataDir: '.' }).write('joined');
      if (n === 50) writeFileSync(own, '');
    }`;
  const args = ['--input-type=module', '-e', script, resolve('migration/swap/server/swap-record.ts')];
  const write = (...names: string[]) => runCommand(process.execPath, [...args, ...names], { cwd: dataDir });
  expect(await Promise.all([write('a', 'b'), write('b', 'a')])).toMatchObject([{ code: 0 }, { code: 0 }]);
  expect(readFileSync(join(dataDir, 'swap-state'), 'utf8')).toBe('joined\n');
  expect(readdirSync(dataDir).toSorted()).toEqual(['a', 'b', 'swap-state']);
});
