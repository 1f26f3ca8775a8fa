import { expect, test } from '@jest/globals';
import { logDefect } from '../../daemon/gateway/log-defect.ts';
import type { Log } from '../../src/io/host/logging.ts';

const withCode = (code: string): Error => Object.assign(new Error(code), { code });

test.each([
  [withCode('EMFILE'), ['warn', false, expect.stringMatching(/^failure in a route: .*ulimit -n/)]],
  [withCode('ENOSPC'), ['warn', false, expect.stringMatching(/disk is full/)]],
  [new Error('wrapped', { cause: withCode('ENFILE') }), ['warn', false, expect.stringMatching(/open files/)]],
  [withCode('ENOENT'), ['error', true, 'defect in a route']],
  [new TypeError('a defect'), ['error', true, 'defect in a route']],
])('only a defect is logged with its stack: %s', (error, line) => {
  const lines: unknown[] = [];
  const at = (level: string) => (facts: object, text: string) => lines.push([level, 'stack' in facts, text]);
  logDefect({ warn: at('warn'), error: at('error') } as unknown as Log, 'in a route', error);
  expect(lines).toEqual([line]);
});
