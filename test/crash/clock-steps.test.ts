import { expect, test } from '@jest/globals';
import { mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { takePortBlock } from '../support/port-block.ts';
import { until } from '../support/until.ts';
import { spawnGateway, untilServing } from './spawned.ts';

/** Steps the wall clock of the process that loads it by what a file says, in milliseconds. */
const steppedClock = (file: string): string => `
  const { readFileSync } = require('node:fs');
  const now = Date.now;
  Date.now = () => now() + Number(readFileSync(${JSON.stringify(file)}, 'utf8'));
`;

const hourMs = 3_600_000;

test('a wall clock that steps by an hour neither holds a lock back nor ends a session', async () => {
  const ports = await takePortBlock();
  const place = mkdtempSync(join(tmpdir(), 'grapevine-test-clock-'));
  const step = join(place, 'step');
  const setStep = (ms: number): void => {
    writeFileSync(`${step}.new`, String(ms));
    renameSync(`${step}.new`, step);
  };
  setStep(0);
  writeFileSync(join(place, 'clock.cjs'), steppedClock(step));
  const wrapper = ['env', `NODE_OPTIONS=--require ${join(place, 'clock.cjs')}`];
  const gateway = spawnGateway({ dataDir: join(place, 'data'), ports, wrapper });
  const put = async (path: string, body?: object): Promise<unknown> => {
    const init = body === undefined ? {} : { body: JSON.stringify(body) };
    return (await fetch(`${gateway.url}/v1/${path}`, { method: 'PUT', ...init })).json();
  };
  const session = async (fields: object): Promise<string> =>
    ((await put('session/create', fields)) as { ID: string }).ID;
  try {
    await untilServing(gateway);
    const first = await session({ LockDelay: '2s' });
    const second = await session({ TTL: '10m' });
    expect(await put(`kv/lock?acquire=${first}`)).toBe(true);
    const destroyedMs = performance.now();
    await put(`session/destroy/${first}`);
    setStep(-hourMs);
    await until(async () => (await put(`kv/lock?acquire=${second}`)) === true);
    expect(performance.now() - destroyedMs).toBeGreaterThan(1900);
    setStep(hourMs);
    // A commit makes the gateway look at the ends of its sessions.
    await session({ TTL: '10m' });
    await delay(1000);
    expect(await (await fetch(`${gateway.url}/v1/session/info/${second}`)).json()).toHaveLength(1);
  } finally {
    await gateway.kill();
    rmSync(place, { recursive: true, force: true });
    await ports.release();
  }
}, 60_000);
