import { expect, test } from '@jest/globals';
import type { SwapState } from '../../../migration/ports/swapped-server.ts';
import { ClientPorts, type ConsulPorts } from '../../../migration/swap/server/client-ports.ts';

/** A gateway that has just started. `see` lets it look once, and returns whether it has the ports. */
function gatewayIn(state: SwapState) {
  const machine = { state, nowMs: 0, isOpen: false, consul: undefined as ConsulPorts | undefined };
  const record = {
    read: () => machine.state,
    write: (next: SwapState) => void (machine.state = next),
    ageMs: 0,
  };
  const ports = new ClientPorts({
    record,
    isListening: (consulPorts) =>
      Promise.resolve(machine.consul === consulPorts || (consulPorts === 'front' && machine.isOpen)),
    open: () => {
      machine.isOpen = machine.consul !== 'front';
      return machine.isOpen ? Promise.resolve() : Promise.reject(new Error('EADDRINUSE'));
    },
    close: () => Promise.resolve(void (machine.isOpen = false)),
    onMoved: () => undefined,
    monoMs: () => machine.nowMs,
    log: { info: () => undefined, warn: () => undefined },
  });
  const see = async (consul: ConsulPorts | undefined): Promise<boolean> => {
    machine.consul = consul;
    await ports.look();
    expect(machine.isOpen && ports.consulIs === 'front').toBe(false);
    return machine.isOpen;
  };
  return { machine, record, see };
}

test.each([
  ['to-gateway', 'front', 'to-gateway'],
  ['to-gateway', 'behind', 'swapped'],
  ['to-consul', 'front', 'joined'],
  ['to-consul', 'behind', 'to-consul'],
] as const)(
  'after a boot in %s the ports stay free until Consul listens, and then follow it to %s',
  async (state, consulPorts, end) => {
    const { machine, see } = gatewayIn(state);
    expect([await see(undefined), await see(consulPorts), machine.state]).toEqual([
      false,
      consulPorts === 'behind',
      end,
    ]);
  },
);

test('the gateway listens as soon as Consul has ended, and lets go if Consul does not start behind it', async () => {
  const { machine, see } = gatewayIn('to-gateway');
  expect([await see('front'), await see(undefined)]).toEqual([false, true]);
  machine.nowMs += 21_000;
  expect(await see(undefined)).toBe(false);
});

test('a restart of Consul long after a forgotten command finds its ports free', async () => {
  const { record, see } = gatewayIn('to-gateway');
  record.ageMs = 3_600_000;
  expect([await see('front'), await see(undefined)]).toEqual([false, false]);
});

test('a gateway that has only joined never listens, and one that is swapped does without Consul', async () => {
  for (const state of ['joined', 'swapped', 'final', 'consul-off'] as const)
    expect([state, await gatewayIn(state).see(undefined)]).toEqual([state, state !== 'joined']);
});
