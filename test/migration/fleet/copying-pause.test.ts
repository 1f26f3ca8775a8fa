import { beforeEach, describe, expect, test } from '@jest/globals';
import { CopyingPause } from '../../../migration/fleet/copying-pause.ts';
import type { GatewayPort } from '../../../migration/ports/gateway-port.ts';
import { LiveGateway } from '../../support/live-gateway.ts';
import { systemClock } from '../../../src/io/host/clock.ts';

/** A gateway, with the state that outlives its process. */
interface Member {
  readonly state: LiveGateway;
  pause: CopyingPause;
  /** Why its copying is paused; null: it is not. */
  reason: string | null;
}

describe('a pause of copying', () => {
  const handlers = new Map<string, (body: unknown, from: string) => Promise<unknown>>();
  const away = new Set<string>();
  const listeners = new Set<() => void>();
  const members = new Map<string, Member>();
  let nowMs = 0;
  let onPaused: (name: string) => void = () => {};

  const portOf = (name: string, state: LiveGateway): GatewayPort =>
    ({
      nodeId: name,
      nodeName: name,
      log: { info: () => {}, warn: () => {}, error: () => {}, debug: () => {} },
      view: state.view,
      clock: { ...systemClock, fleetMs: () => nowMs },
      propose: (command) => state.propose(command),
      serve: (topic, handler) => void handlers.set(`${name} ${topic}`, handler),
      call: async (to, topic, body) => {
        const handler = handlers.get(`${to} ${topic}`);
        if (away.has(to) || handler === undefined) throw new Error(`${to} does not answer`);
        return handler(body, name);
      },
      gateways: () =>
        [...members.keys()].map((id) => ({ nodeId: id, nodeName: id, region: '', alive: !away.has(id) })),
      onGatewaysChanged: (listener) => {
        listeners.add(listener);
        return () => listeners.delete(listener);
      },
    }) as Partial<GatewayPort> as GatewayPort;
  /** Starts the process of a gateway, with the state that it had. */
  const start = (name: string, state = new LiveGateway()): Member => {
    const replication = {
      pause: (reason: string) => {
        member.reason = reason;
        onPaused(name);
      },
      resume: () => void (member.reason = null),
    };
    const member: Member = { state, reason: null, pause: new CopyingPause(portOf(name, state), replication) };
    members.set(name, member);
    member.pause.start();
    return member;
  };
  const reasons = (): readonly (string | null)[] => [...members.values()].map(({ reason }) => reason);

  beforeEach(() => {
    for (const each of [handlers, away, listeners, members]) each.clear();
    nowMs = 1000;
    for (const name of ['g1', 'g2', 'g3']) start(name);
  });

  test('holds at every gateway, so that the next copier does not copy either, until it is ended', async () => {
    expect(await members.get('g2')?.pause.set('look first')).toEqual([]);
    expect(reasons()).toEqual(['look first', 'look first', 'look first']);
    // Another gateway ends it, whose clock is behind.
    nowMs = 10;
    expect(await members.get('g3')?.pause.set(null)).toEqual([]);
    expect(reasons()).toEqual([null, null, null]);
  });

  test('holds after a restart, and at a gateway that was away; gateways that cannot be told are named', async () => {
    away.add('g3');
    await members.get('g1')?.pause.set('look first');
    expect(reasons()).toEqual(['look first', 'look first', null]);
    expect(start('g1', members.get('g1')?.state).reason).toBe('look first');
    away.delete('g3');
    const told = new Promise<void>((resolve) => {
      onPaused = (name) => name === 'g3' && resolve();
    });
    for (const listener of listeners) listener();
    await told;
    expect(reasons()).toEqual(['look first', 'look first', 'look first']);
    handlers.delete('g2 paused');
    expect(await members.get('g1')?.pause.set(null)).toEqual(['g2']);
  });
});
