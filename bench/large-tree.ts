import type { AgentProcess } from '../test/support/agent-process.ts';
import { ask, type Got } from './ask.ts';
import { forgetPeak, residentMib } from './memory.ts';
import type { Beside } from './other-clients.ts';
import { Others } from './others.ts';
import type { Goal, Row } from './table.ts';

// What one client does with a tree of 100,000 keys of 200 bytes, and what others notice of it.

const keys = 100_000;
const opsPerTxn = 64;
const prefix = '/v1/kv/tree-of-many/';

/** Clients beside the one that is measured, by the agent that they ask. */
const others = new Map<AgentProcess, Others>();

const filled = new Set<AgentProcess>();

/** Writes the tree, once for each agent. */
export async function fillTree(agent: AgentProcess): Promise<void> {
  if (filled.has(agent)) return;
  filled.add(agent);
  const Value = Buffer.alloc(200, 'x').toString('base64');
  for (let first = 0; first < keys; first += opsPerTxn) {
    const count = Math.min(opsPerTxn, keys - first);
    const ops = Array.from({ length: count }, (_, at) => ({
      KV: { Verb: 'set', Key: `tree-of-many/${first + at}`, Value },
    }));
    await ask(agent, 'PUT', '/v1/txn', JSON.stringify(ops));
  }
}

/** The time of `work`, and what others noticed of it. */
async function measured(
  agent: AgentProcess,
  work: () => Promise<number>,
): Promise<Beside & { readonly ms: number }> {
  await fillTree(agent);
  const clients = others.get(agent) ?? new Others(agent, `${prefix}0`);
  others.set(agent, clients);
  await clients.noticed();
  const ms = await work();
  return { ms, ...(await clients.noticed()) };
}

export function stopOthers(): void {
  for (const clients of others.values()) clients.stop();
  others.clear();
}

const changed = (agent: AgentProcess): Promise<Got> =>
  ask(agent, 'PUT', `${prefix}1`, `changed at ${performance.now()}`);

async function readTree(agent: AgentProcess): Promise<number> {
  await changed(agent);
  return (await ask(agent, 'GET', `${prefix}?recurse`)).ms;
}

/** From a write until a client that waited for the tree has all of it. */
async function wakeWatcher(agent: AgentProcess): Promise<number> {
  const { index } = await ask(agent, 'GET', `${prefix}?recurse`);
  const began = performance.now();
  // The other clients write into this tree all the time.
  await ask(agent, 'GET', `${prefix}?recurse&wait=60s&index=${index}`);
  return performance.now() - began;
}

const watchMs = 2000;

async function watch(agent: AgentProcess): Promise<number> {
  const end = performance.now() + watchMs;
  for (let index = '0'; performance.now() < end;) {
    ({ index } = await ask(agent, 'GET', `${prefix}?recurse&wait=1s&index=${index}`));
  }
  return watchMs;
}

/** How much more memory the agent takes at its peak than before, in MiB. */
async function growth({ pid }: AgentProcess, work: () => Promise<unknown>): Promise<number> {
  forgetPeak(pid);
  const before = residentMib(pid);
  await work();
  return Math.max(0, residentMib(pid, 'peak') - before);
}

export interface TreeScenario {
  readonly name: string;
  readonly unit: Row['unit'];
  readonly goal: Goal;
  readonly measure: (agent: AgentProcess) => Promise<number>;
}

/** Less is better in all of them. */
export const treeScenarios: readonly TreeScenario[] = [
  {
    name: '100,000 keys: ?recurse after a write',
    unit: 'ms',
    goal: { timesConsul: 0.7 },
    measure: async (agent) => (await measured(agent, () => readTree(agent))).ms,
  },
  {
    name: '100,000 keys: memory that it takes',
    unit: 'MiB',
    goal: { atMost: 100 },
    measure: async (agent) => {
      await fillTree(agent);
      return growth(agent, () => readTree(agent));
    },
  },
  {
    name: '100,000 keys: slowest GET of others meanwhile',
    unit: 'ms',
    goal: { timesConsul: 1 },
    measure: async (agent) => (await measured(agent, () => readTree(agent))).slowestGetMs,
  },
  {
    name: '100,000 keys: waking a watcher of all',
    unit: 'ms',
    goal: { timesConsul: 0.77 },
    measure: async (agent) => (await measured(agent, () => wakeWatcher(agent))).ms,
  },
  {
    name: '100,000 keys: PUT beside a watcher of all',
    unit: 'ms',
    goal: { timesConsul: 0.5 },
    measure: async (agent) => (await measured(agent, () => watch(agent))).medianPutMs,
  },
  {
    name: '100,000 keys: saving a snapshot',
    unit: 'ms',
    goal: { timesConsul: 1 },
    measure: async (agent) =>
      (await measured(agent, async () => (await ask(agent, 'GET', '/v1/snapshot')).ms)).ms,
  },
  {
    name: '100,000 keys: restoring it',
    unit: 'ms',
    goal: { timesConsul: 1 },
    measure: async (agent) => {
      const { body } = await ask(agent, 'GET', '/v1/snapshot');
      return (await measured(agent, async () => (await ask(agent, 'PUT', '/v1/snapshot', body)).ms)).ms;
    },
  },
];
