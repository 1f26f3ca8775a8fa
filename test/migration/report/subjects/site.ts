import { must } from '../../../../src/kernel/assert.ts';
import type { Rng } from '../../../sim/lib/rng.ts';
import type { CountingFleet, Sent } from './rig.ts';

export const clientCount = 60;

/** What client `n` asks for, what it gets when served, and what some clients get every day. */
export function habitOf(n: number): Sent & { readonly miss: Partial<Sent> } {
  const habits: readonly (Pick<Sent, 'path'> & Partial<Sent> & { readonly miss: Partial<Sent> })[] = [
    { path: `/v1/kv/app/${n}`, miss: { path: '/v1/kv/app/optional', got: '404' } },
    { path: `PUT /v1/kv/app/${n}?cas=7`, body: 'true', miss: { got: '403' } },
    { path: `/v1/health/service/svc-${n}?passing`, miss: { path: '/v1/health/service/typo', got: 'empty' } },
    { path: `svc-${n}.service.consul`, got: 'ok', miss: { path: 'typo.service.consul', got: 'NXDOMAIN' } },
    { path: '/v1/kv/app/?recurse&index=7', tookMs: 30_000, miss: { got: '500' } },
  ];
  return { host: `10.1.0.${n}`, token: `t${n}`, got: '200', ...must(habits[n % habits.length]) };
}

export function fill(fleet: CountingFleet): void {
  for (let n = 0; n < clientCount; n += 1) {
    fleet.write('PUT', `kv/app/${n}`);
    fleet.register(`svc-${n}`);
  }
}

/** Clients 0 to 4 always miss, 5 to 9 half of the time, 10 to 29 now and then, and the others never. */
export function everyday(
  fleet: CountingFleet,
  rng: Rng,
  change: (n: number) => Partial<Sent> | 'away' = () => ({}),
): void {
  for (let n = 0; n < clientCount; n += 1) {
    const [habit, changed] = [habitOf(n), change(n)];
    if (changed === 'away') continue;
    const requests = Math.floor(rng.range(30, 36));
    const share = n < 5 ? 1 : n < 10 ? 0.5 : n < 30 ? 0.03 : 0;
    const misses = Array.from({ length: requests }).filter(() => rng.range(0, 1) < share).length;
    fleet.send({ ...habit, ...changed }, requests - misses);
    fleet.send({ ...habit, ...habit.miss, ...changed }, misses);
  }
}
