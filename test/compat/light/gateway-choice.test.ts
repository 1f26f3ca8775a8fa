import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { systemPorts } from '../../../compat/checks/runner-ports.ts';
import { GatewayChoice } from '../../../compat/light/gateway-choice.ts';
import { GatewayList } from '../../../compat/light/gateway-list.ts';

const [hindered, sound] = ['https://10.0.0.1:8501', 'https://10.0.0.2:8501'];

/** The hindered gateway responds at once. */
const choiceWith = (soundAfterMs: number): GatewayChoice =>
  new GatewayChoice(
    new GatewayList({ seeds: () => [hindered, sound] }),
    async (gateway) => {
      if (gateway === sound) await new Promise((resolve) => setTimeout(resolve, soundAfterMs));
      return { kind: 'ready', isSound: gateway === sound };
    },
    systemPorts,
  );

beforeEach(() => void jest.useFakeTimers());
afterEach(() => void jest.useRealTimers());

test('an agent without a gateway waits a second for a sound one, and then takes a hindered one', async () => {
  const choices = [900, 5000].map((ms) => choiceWith(ms).nearest(undefined, undefined));
  await jest.advanceTimersByTimeAsync(6000);
  expect(await Promise.all(choices)).toEqual([{ gateway: sound }, { gateway: hindered }]);
});

test('an agent that has a gateway waits for a slow refuge', async () => {
  const refuge = choiceWith(5000).refuge('https://10.0.0.3:8501');
  await jest.advanceTimersByTimeAsync(6000);
  expect(await refuge).toBe(sound);
});

test('a gateway with a slow disk is a refuge from one that cannot write, but not from another slow one', async () => {
  const choice = new GatewayChoice(
    new GatewayList({ seeds: () => [hindered, sound] }),
    (gateway) => Promise.resolve({ kind: 'ready', isSound: gateway === sound, hasSlowDisk: true }),
    systemPorts,
  );
  const found = Promise.all([
    choice.refuge(hindered, false),
    choice.refuge(hindered, true),
    choice.nearest(undefined, sound),
  ]);
  await jest.advanceTimersByTimeAsync(6000);
  expect(await found).toEqual([sound, undefined, { gateway: sound }]);
});

test.each([
  ['stays at a gateway that was busy for a moment', [400, 300, 1], undefined],
  ['moves from a gateway that is farther in every measurement', [], sound],
])('an agent %s', async (_, firstMs, gateway) => {
  const choice = new GatewayChoice(
    new GatewayList({ seeds: () => [hindered, sound] }),
    async (asked) => {
      const ms = asked === sound ? 1 : (firstMs.shift() ?? 100);
      await new Promise((resolve) => setTimeout(resolve, ms));
      return { kind: 'ready', isSound: true, hosts: 1 };
    },
    systemPorts,
  );
  const better = choice.better(hindered);
  await jest.advanceTimersByTimeAsync(6000);
  expect(await better).toMatchObject({ gateway });
});
