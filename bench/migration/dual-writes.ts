import { fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { median, type Percentiles, percentilesOf } from '../percentiles.ts';
import type { Server } from '../wan/region-orders.ts';
import { valueOf } from './keys.ts';
import { Clients, type Round } from './clients.ts';

export interface DualWrites {
  readonly through: Percentiles;
  readonly direct: Percentiles;
  /** Through a proxy that does nothing but pass requests on. */
  readonly bare: Percentiles;
  /** Through such a proxy that makes a transaction of each write. */
  readonly txn: Percentiles;
  /** How many times as long as through the first proxy a PUT through the gateway takes: the median over the rounds, of p50. */
  readonly ratio: number;
}

/** How long each way is warmed up, since a process that has just started is slow. */
const warmMs = 4000;

/** Compares PUTs through the gateway with PUTs straight to the same Consul server, and through a bare proxy of it. */
export async function measureDualWrites(
  gateway: Server,
  source: Server,
  prefix: string,
  { clients, rounds, roundMs }: Readonly<Record<'clients' | 'rounds' | 'roundMs', number>>,
): Promise<DualWrites> {
  const [proxy, txnProxy] = [await startProxy(source), await startProxy(source, 'txn')];
  const ways = {
    through: await Clients.open(gateway, clients),
    direct: await Clients.open(source, clients),
    bare: await Clients.open(proxy, clients),
    txn: await Clients.open(txnProxy, clients),
  };
  // The other ways write outside the prefix. In it, the gateway would copy their writes, and take the processor from them.
  const round = (way: keyof typeof ways, ms: number): Promise<Round> =>
    ways[way].round(ms, (wire, n) =>
      wire.put(`/v1/kv/${way === 'through' ? prefix : 'past/'}${way}-${n % 1000}`, valueOf(`write ${n} `)),
    );
  const took: Record<keyof typeof ways, number[][]> = { through: [], direct: [], txn: [], bare: [] };
  const names = ['through', 'direct', 'txn', 'bare'] as const;
  for (const name of names) await round(name, warmMs);
  for (let n = 0; n < rounds; n++) {
    for (const name of names) took[name].push([...(await round(name, roundMs)).tookMs]);
  }
  for (const name of names) ways[name].close();
  for (const { stop } of [proxy, txnProxy]) stop();
  const ratios = took.through.map(
    (each, n) => percentilesOf(each).p50 / percentilesOf(took.bare[n] ?? []).p50,
  );
  return {
    through: percentilesOf(took.through.flat()),
    direct: percentilesOf(took.direct.flat()),
    bare: percentilesOf(took.bare.flat()),
    txn: percentilesOf(took.txn.flat()),
    ratio: median(ratios),
  };
}

async function startProxy(
  source: Server,
  ...args: readonly string[]
): Promise<Server & { readonly stop: () => void }> {
  const proxy = fork(fileURLToPath(new URL('./bare-proxy.ts', import.meta.url)), [
    String(source.port),
    ...args,
  ]);
  const [port] = (await once(proxy, 'message')) as [number];
  return { host: '127.0.0.1', port, stop: () => proxy.disconnect() };
}
