import { expect, test } from '@jest/globals';
import { GatewayList } from '../../../compat/light/gateway-list.ts';

const seed = 'https://10.0.0.1:8501';

test('learned gateways outlast a restart, but none over plain HTTP or at a loopback address is taken', () => {
  let text: string | undefined;
  const options = {
    seeds: () => [seed],
    kept: { get: () => text, set: (next: string) => void (text = next) },
  };
  const urls = ['https://10.0.0.2:8501', 'http://10.0.0.2:8500', 'https://127.0.0.1:8501'];
  new GatewayList(options).learn(seed, { region: 'eu', urls, others: [] });
  expect(new GatewayList(options).all).toEqual([seed, 'https://10.0.0.2:8501']);
});

test('after the seeds have changed, earlier gateways are kept only until a new seed responds', () => {
  let seeds = [seed];
  const list = new GatewayList({ seeds: () => seeds });
  list.learn(seed, { region: 'eu', urls: ['https://10.0.0.2:8501'], others: [] });
  seeds = ['https://10.9.0.1:8501'];
  expect(list.all.map((url) => list.isOutdated(url))).toEqual([false, true]);
  list.learn('https://10.9.0.1:8501', { region: 'us', urls: [], others: [] });
  expect(list.all).toEqual(seeds);
});

test('a name with several addresses stands for each of them', async () => {
  const urls = [seed, 'https://10.0.0.2:8501'];
  const list = new GatewayList({
    seeds: () => ['https://gateways:8501'],
    resolve: () => Promise.resolve(urls),
  });
  await list.refresh();
  expect(list.all).toEqual(urls);
});
