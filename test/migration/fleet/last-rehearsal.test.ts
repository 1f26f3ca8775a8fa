import { expect, test } from '@jest/globals';
import { LastRehearsal } from '../../../migration/fleet/last-rehearsal.ts';
import type { GatewayPort } from '../../../migration/ports/gateway-port.ts';
import { StateFixture } from '../../support/state.ts';

/** Gateways that call each other unless they are `away`. */
class Fleet {
  readonly #handlers = new Map<string, (body: unknown) => Promise<unknown>>();
  readonly #listeners: (() => void)[] = [];
  readonly away = new Set<string>();
  readonly #names: readonly string[];

  constructor(names: readonly string[]) {
    this.#names = names;
  }

  gateway(name: string): LastRehearsal {
    const { store, step } = at(new StateFixture());
    const port: Partial<GatewayPort> = {
      nodeId: name,
      nodeName: name,
      view: store,
      propose: (command) => Promise.resolve(step(command)),
      gateways: () =>
        this.#names.map((each) => ({
          nodeId: each,
          nodeName: each,
          region: '',
          alive: !this.away.has(each),
        })),
      onGatewaysChanged: (listener) => {
        this.#listeners.push(listener);
        return () => undefined;
      },
      serve: (_topic, handler) => this.#handlers.set(name, (body) => handler(body, name)),
      call: (to, _topic, body) =>
        this.away.has(to) || this.away.has(name)
          ? Promise.reject(new Error('no route'))
          : (this.#handlers.get(to)?.(body) ?? Promise.reject(new Error('not there'))),
    };
    return new LastRehearsal(port as GatewayPort);
  }

  changed(): void {
    for (const listener of this.#listeners) listener();
  }
}

function at(fixture: StateFixture) {
  return {
    store: fixture.store,
    step: (command: Parameters<GatewayPort['propose']>[0]) => fixture.step(command).outcome,
  };
}

const rehearsal = { atMs: 1000, ok: true, term: 4, text: 'well', by: 'a' };

test('every gateway is told of a rehearsal, and holds the newest', async () => {
  const fleet = new Fleet(['a', 'b']);
  const [a, b] = [fleet.gateway('a'), fleet.gateway('b')];
  await a.set(rehearsal);
  expect([a.last(), b.last()]).toEqual([rehearsal, rehearsal]);
  const failed = { ...rehearsal, atMs: 2000, ok: false, by: 'b' };
  await b.set(failed);
  expect(a.last()).toEqual(failed);
});

test('a gateway that was away is told when it is back, and its older rehearsal counts no more', async () => {
  const fleet = new Fleet(['a', 'b']);
  const [a, b] = [fleet.gateway('a'), fleet.gateway('b')];
  await b.set({ ...rehearsal, atMs: 500 });
  fleet.away.add('b');
  a.start();
  await a.set(rehearsal);
  expect(b.last()).toMatchObject({ atMs: 500 });
  fleet.away.clear();
  fleet.changed();
  while (b.last()?.atMs !== 1000) await new Promise((resolve) => setImmediate(resolve));
  expect(a.last()).toEqual(rehearsal);
  a.stop();
});
