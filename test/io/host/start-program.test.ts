import { readdirSync } from 'node:fs';
import { expect, test } from '@jest/globals';
import { discover } from '../../../compat/cloud-join/discover.ts';
import { startProgram } from '../../../src/io/host/start-program.ts';

async function outputOf(script: string, text: string): Promise<string> {
  const chunks: Buffer[] = [];
  const program = await startProgram(['sh', '-c', script], {
    input: { text },
    onOutput: (chunk) => chunks.push(chunk),
  });
  expect(await program.closed).toEqual({ code: 0, signal: null });
  return Buffer.concat(chunks).toString();
}

test('a program opens its standard streams by name, also for more than a pipe holds', async () => {
  const text = 'x'.repeat(1_000_000);
  expect(await outputOf('cat /dev/stdin >/dev/stdout; echo end >/dev/stderr', text)).toBe(`${text}end\n`);
  expect(await outputOf('cat /dev/stdin', '')).toBe('');
});

test('no descriptor is left by a program that ignores its input, or that does not start', async () => {
  const round = async (): Promise<number> => {
    await outputOf('true', 'x'.repeat(200_000));
    for (const name of ['no-such-program', '', '/etc/passwd/x'])
      await expect(startProgram([name], { input: { text: 'x' }, onOutput: () => undefined })).rejects.toThrow(
        /./,
      );
    return readdirSync('/dev/fd').length;
  };
  const first = await round();
  for (let n = 0; n < 10; n += 1) await round();
  expect(await round()).toBeLessThan(first + 5);
});

test('a program of retry_join can open them too, and its output is bounded', async () => {
  expect(await discover('exec=sh -c echo${IFS}10.0.0.1>/dev/stdout;echo${IFS}note>/dev/stderr')).toEqual([
    '10.0.0.1',
  ]);
  await expect(discover('exec=yes')).rejects.toThrow('more than 1048576 bytes');
});
