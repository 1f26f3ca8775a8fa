import { setMaxListeners } from 'node:events';
import { get } from 'node:http';
import { get as getWithTls } from 'node:https';
import { setTimeout as sleep } from 'node:timers/promises';
import { FleetClient, type Credentials } from '../../test/support/fleet-client.ts';

// Busy clients in a process of their own, so that they do not delay the drill's clients: `loads.ts ORDER`, with the order as JSON.
// It prints how many requests got each status, and exits with 1 if none has succeeded.

export interface LoadOrder extends Credentials {
  readonly load: 'lists' | 'batch' | 'herd' | 'slow-readers';
  readonly url: string;
  readonly ms: number;
}

const order = JSON.parse(process.argv[2] ?? '') as LoadOrder;
const client = new FleetClient(order.url, order);
const over = AbortSignal.timeout(order.ms);
setMaxListeners(0, over);
const statuses: Record<number, number> = {};

/** As a worker on a slow link: it takes the first bytes of a large response, and the rest only when the load ends. */
function readSlowly(path: string): Promise<{ status: number; index: number }> {
  const { url, token = '', ca, servername } = order;
  const options = { ca, servername, headers: { 'X-Consul-Token': token }, agent: false, signal: over };
  return new Promise((resolve, reject) =>
    (url.startsWith('https:') ? getWithTls : get)(url + path, options, (response) => {
      const { statusCode: status = 0 } = response.on('error', reject);
      if (status === 200) statuses[status] = (statuses[status] ?? 0) + 1;
      else resolve({ status, index: 0 });
    }).on('error', reject),
  );
}

const requests = {
  'slow-readers': { clients: 24, send: () => readSlowly('/v1/kv/eu/files/?recurse&consistent') },
  lists: { clients: 40, send: () => client.get('/v1/kv/eu/large/?recurse', over) },
  batch: { clients: 200, send: (n: number) => client.put(`/v1/kv/eu/batch/${n}`, `${Date.now()}`, over) },
  herd: {
    clients: 1000,
    send: (n: number, index: number) => client.get(`/v1/kv/eu/large/0/${n % 10}?index=${index}`, over),
  },
}[order.load];

async function work(n: number): Promise<void> {
  for (let index = 0; ;) {
    const response = await requests.send(n, index).catch(() => ({ status: 0, index: 0 }));
    if (over.aborted) return;
    statuses[response.status] = (statuses[response.status] ?? 0) + 1;
    ({ index } = response);
    if (response.status !== 200) await sleep(1000);
  }
}

// A socket that is not read keeps no process alive.
setTimeout(() => undefined, order.ms + 1000);
await Promise.all(Array.from({ length: requests.clients }, (_, n) => work(n)));
console.log(JSON.stringify(statuses));
process.exit(200 in statuses ? 0 : 1);
