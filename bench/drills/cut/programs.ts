import { randomBytes } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { resolverFor } from '../../../test/support/resolver.ts';
import { must } from '../../../src/kernel/assert.ts';
import { eventually } from '../../../test/support/reference/fleet.ts';
import { leads, statusOf, type Contender, type Program } from '../leader-programs.ts';
import type { Machine } from '../../../test/site/site.ts';

/** The nodes of a real program. The first one is elected before the others start. */
export class Election {
  readonly name: string;
  readonly lockKey: string;
  readonly nodes: Contender[] = [];
  /** How often two nodes have led at once. */
  doubled = 0;
  /** When the first node did not lead. It is asked twice a second. */
  readonly lapses: string[] = [];

  constructor(name: string, lockKey: string) {
    [this.name, this.lockKey] = [name, lockKey];
  }

  static async start(name: string, program: Program, hosts: readonly Machine[]): Promise<Election> {
    const election = new Election(name, program.lockKey);
    for (const { name: host, url } of hosts) {
      const node = await program.start({ name: host, url, registers: true });
      election.nodes.push(node);
      await eventually(async () =>
        node === election.nodes[0] ? leads(node) : [429, 503].includes(await statusOf(node)),
      );
    }
    void election.#watch();
    return election;
  }

  /** The position of the node that leads; -1 if none does. */
  async leader(): Promise<number> {
    return (await Promise.all(this.nodes.map(leads))).indexOf(true);
  }

  /** Stops the first node, and waits until the second one has taken over. */
  async switchOver(): Promise<void> {
    this.nodes[0]?.child.kill('SIGTERM');
    await eventually(async () => (await this.leader()) === 1);
  }

  async #watch(): Promise<void> {
    for (; ; await delay(500)) {
      // The first node is asked before and after the others, so a handover between two answers does not count.
      const [first, ...others] = this.nodes as [Contender, ...Contender[]];
      if (!(await leads(first))) this.lapses.push(`${this.name}, ${new Date().toISOString()}`);
      else if ((await Promise.all(others.map(leads))).includes(true) && (await leads(first)))
        this.doubled += 1;
    }
  }
}

export type Operation = () => Promise<unknown>;

/** What an application does at its host, by names. Each operation throws if it fails. Its session is made now. */
export async function operationsAt({ api, address }: Machine): Promise<Readonly<Record<string, Operation>>> {
  const put = async (path: string, body = ''): Promise<string> => {
    const { status, text } = await api.put(path, body, AbortSignal.timeout(15_000));
    if (status !== 200 || text === 'false') throw new Error(`${status} ${text.slice(0, 200)}`);
    return text;
  };
  const newSession = async (): Promise<string> =>
    (JSON.parse(await put('/v1/session/create', '{"TTL":"60s","LockDelay":"0s"}')) as { ID: string }).ID;
  const session = await newSession();
  await put(`/v1/kv/orders/leader?acquire=${session}`);
  let round = 0;
  return {
    write: () => put('/v1/kv/orders/last', String(++round)),
    transaction: async () => {
      const set = (Key: string): object => ({ KV: { Verb: 'set', Key, Value: btoa(String(++round)) } });
      await put('/v1/txn', JSON.stringify([set('orders/open/1'), set('orders/index/1')]));
    },
    renewal: () => put(`/v1/session/renew/${session}`),
    'new lock': async () => {
      const id = await newSession();
      await put(`/v1/kv/orders/locks/${++round}?acquire=${id}`);
      await put(`/v1/session/destroy/${id}`);
    },
    registration: async () => {
      const Meta = { version: String(++round) };
      await put('/v1/agent/service/register', JSON.stringify({ Name: 'orders', Port: 8080, Meta }));
      const listed = (): Promise<{ ServiceMeta: typeof Meta }[]> => api.json('/v1/catalog/service/orders');
      await eventually(async () => (await listed())[0]?.ServiceMeta.version === Meta.version, 10_000);
    },
    DNS: async () => {
      const resolver = resolverFor(`${address}:8600`, 3000);
      return must((await resolver.resolve4('orders.service.consul'))[0]);
    },
  };
}

/** Writes 25 MB below a prefix, as fast as the machine takes them. Returns their bytes, and a check of another machine's copy. */
export async function importAt(
  { api }: Machine,
  prefix: string,
): Promise<{ readonly bytes: number; readonly isAt: (machine: Machine) => Promise<boolean> }> {
  const [count, valueBytes] = [100, 250_000];
  for (let n = 0; n < count; n++)
    await api.putKey(`${prefix}${n}`, randomBytes(valueBytes / 2).toString('hex'));
  return {
    bytes: count * valueBytes,
    isAt: async (machine) =>
      (await machine.api.json<string[]>(`/v1/kv/${prefix}?keys&stale`)).length === count,
  };
}
