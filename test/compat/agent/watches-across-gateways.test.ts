import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import type { AgentProcess } from '../../support/agent-process.ts';
import { startGateway } from '../../support/gateway-process.ts';
import { startLightAgent } from '../../support/light-agent-process.ts';
import { until } from '../../support/until.ts';

const put = (at: AgentProcess, body: string): Promise<unknown> =>
  fetch(`${at.url}/v1/kv/k`, { method: 'PUT', body });
const indexAt = async ({ url }: AgentProcess): Promise<string | null> =>
  (await fetch(`${url}/v1/kv/k`)).headers.get('x-consul-index');

test("a light agent's watch runs no handler when another gateway shows equal data under other indexes", async () => {
  const dir = mkdtempSync(join(tmpdir(), 'grapevine-test-watches-'));
  const file = join(dir, 'runs');
  const runs = (): readonly string[] =>
    existsSync(file) ? readFileSync(file, 'utf8').split('\n').slice(0, -1) : [];
  // Gateways that have not joined each other are sure to differ.
  const gateways = await Promise.all([startGateway(), startGateway()]);
  let host: AgentProcess | undefined;
  try {
    for (const gateway of gateways) await put(gateway, 'same');
    const indexes = await Promise.all(gateways.map(indexAt));
    const watch = { type: 'key', key: 'k', args: ['sh', '-c', 'echo "$CONSUL_INDEX" >> "$0"', file] };
    const agent = (host = await startLightAgent(
      gateways.map(({ url }) => url),
      { config: { watches: [watch] } },
    ));
    await until(() => runs().length === 1);
    const at = indexes.indexOf(must(runs()[0]));
    const next = must(gateways[1 - at]);
    await must(gateways[at]).kill();
    await until(async () => (await indexAt(agent)) === indexes[1 - at], 30_000);
    // A watch that has the higher index returns after 5 s at most.
    await new Promise((resolve) => setTimeout(resolve, 6000));
    await put(next, 'changed');
    const changed = await indexAt(next);
    await until(() => runs().at(-1) === changed, 30_000);
    expect(runs()).toEqual([indexes[at], changed]);
  } finally {
    await host?.stop();
    await Promise.all(gateways.map((each) => each.stop()));
    rmSync(dir, { recursive: true, force: true });
  }
}, 90_000);
