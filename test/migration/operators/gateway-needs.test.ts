import { expect, test } from '@jest/globals';
import { gatewayNeeds } from '../../../migration/operators/gateway-needs.ts';

test.each([
  [1000, 10, /^About 1 GiB of memory.*No core of its own/],
  [60_000, 1000, /^About 1 GiB of memory.*A core of its own.*about 15 %[^:]*$/],
  [90_000, 1500, /^About 1 GiB of memory.*about 23 %[^:]*$/],
  [300_000, 5000, /^About 2 GiB of memory.*about 77 %.*migration\.limits\.lag\.$/],
  [1000, 20_000, /extrapolated/],
])('the plan says what %d keys and %d nodes need of a gateway', (keys, nodes, expected) => {
  expect(gatewayNeeds({ keys, nodes, bytesEstimated: 100 * keys }).join(' ')).toMatch(expected);
});
