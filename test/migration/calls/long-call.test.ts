import { describe, expect, test } from '@jest/globals';
import { callLong, CalleeEnded, serveLong } from '../../../migration/calls/long-call.ts';
import type { GatewayPort } from '../../../migration/ports/gateway-port.ts';
import { LiveGateway } from '../../support/live-gateway.ts';
import { systemClock } from '../../../src/io/host/clock.ts';

type Caller = Parameters<typeof callLong>[0];

/** A caller that asks for the state of its call without pauses; `look` answers the n-th time. */
function callerOf(options: {
  readonly look: (n: number) => object | undefined;
  readonly alive: (n: number) => boolean;
  readonly work: Promise<unknown>;
}): Caller {
  let looks = 0;
  return {
    nodeId: 'g1-id',
    random: () => 0,
    clock: { ...systemClock, fleetMs: () => 0, sleep: () => new Promise((resolve) => setImmediate(resolve)) },
    gateways: () => [{ nodeId: 'g2-id', nodeName: 'g2', region: '', alive: options.alive(looks) }],
    call: (_: string, topic: string): Promise<unknown> => {
      if (topic === 'work') return options.work;
      const answer = options.look((looks += 1));
      return answer === undefined ? Promise.reject(new Error('timeout')) : Promise.resolve(answer);
    },
  };
}

const never = new Promise<unknown>(() => {});
const call = (caller: Caller): Promise<unknown> => callLong(caller, 'g2', 'work', {}, 600_000);

describe('a call that may take minutes', () => {
  test('resolves to the answer, or rejects with the reason of the other gateway', async () => {
    const gateway = new LiveGateway();
    serveLong(gateway, 'work', (body) =>
      body === 'well' ? Promise.resolve('done') : Promise.reject(new Error('it cannot')),
    );
    expect(await callLong(gateway, gateway.nodeName, 'work', 'well', 1000)).toBe('done');
    await expect(callLong(gateway, gateway.nodeName, 'work', 'ill', 1000)).rejects.toThrow('it cannot');
  });

  test('is known at the other gateway as open, as ended, or not at all', async () => {
    const served = new Map<string, (body: unknown, from: string) => Promise<unknown>>();
    const port: Pick<GatewayPort, 'serve' | 'clock' | 'random'> = {
      serve: (topic, handler) => void served.set(topic, handler),
      clock: { ...systemClock, fleetMs: () => 7, sleep: () => Promise.resolve() },
      random: () => 0,
    };
    let end = (): void => {};
    serveLong(port, 'work', () => new Promise<void>((resolve) => (end = resolve)));
    const look = (id: string): Promise<unknown> | undefined => served.get('work-open')?.({ id }, '');
    const working = served.get('work')?.({ id: 'a', body: {} }, '');
    expect(await look('a')).toEqual({ state: 'open', run: '7:0' });
    expect(await look('b')).toEqual({ state: 'unheard', run: '7:0' });
    end();
    await working;
    expect(await look('a')).toEqual({ state: 'ended', run: '7:0' });
  });

  test('ends soon after the other gateway has started again', async () => {
    const look = (n: number): object =>
      n < 3 ? { state: 'open', run: 'a' } : { state: 'unheard', run: 'b' };
    await expect(call(callerOf({ look, alive: () => true, work: never }))).rejects.toThrow(
      /g2 was restarted/,
    );
  });

  test('ends soon after the other gateway has failed', async () => {
    const look = (n: number): object | undefined => (n < 3 ? { state: 'open', run: 'a' } : undefined);
    const caller = callerOf({ look, alive: (n) => n < 5, work: never });
    await expect(call(caller)).rejects.toThrow(CalleeEnded);
  });

  test('goes on while the other gateway is only slow, however often it does not tell the state', async () => {
    let end: (what: string) => void = () => {};
    const work = new Promise<string>((resolve) => (end = resolve));
    const look = (n: number): object | undefined => {
      if (n === 200) end('done');
      return n % 60 === 0 ? { state: 'open', run: 'a' } : undefined;
    };
    // Membership takes it for failed once, which it refutes.
    expect(await call(callerOf({ look, alive: (n) => n !== 30, work }))).toBe('done');
  });

  test('waits for an answer that is on its way', async () => {
    let end: (what: string) => void = () => {};
    const work = new Promise<string>((resolve) => (end = resolve));
    const look = (n: number): object => {
      if (n === 50) end('done');
      return { state: n < 2 ? 'open' : 'ended', run: 'a' };
    };
    expect(await call(callerOf({ look, alive: () => true, work }))).toBe('done');
  });

  test('ends if the other gateway never hears of it', async () => {
    const look = (): object => ({ state: 'unheard', run: 'a' });
    await expect(call(callerOf({ look, alive: () => true, work: never }))).rejects.toThrow(
      'does not know the command',
    );
  });
});
