import { z } from 'zod';
import { inTime } from '../ports/in-time.ts';
import { lightAgentNames } from '../ports/names-here.ts';
import type { PartContext } from '../ports/parts.ts';
import { readAgents } from '../consul/read/inventory.ts';

/** How far the hosts are swapped, as `migrate status` shows it. */
export interface HostCounts {
  /** Light agents, failed ones included. */
  readonly swapped: number;
  /** Consul's client agents that are alive. Null: Consul does not tell. */
  readonly left: z.infer<typeof leftForm>;
}

const leftForm = z.nullable(z.object({ count: z.number(), names: z.array(z.string()) }));

const topic = 'hosts-left';
const namesMax = 1000;
/** Pages ask every second, and Consul's list of members has 300 bytes for each host. Guess. */
const keptMsPerHost = 1;
/** `status` must not hang with Consul. */
const answerMsMax = 1000;

/** Serves the copier's count to other gateways. Returns how to read the counts. */
export function openHostCounts(context: PartContext): () => Promise<HostCounts> {
  const { gateway, copier, consul } = context;

  const readLeft = async (): Promise<HostCounts['left']> => {
    const agents = consul && (await readAgents(consul));
    if (agents?.ok !== true) return null;
    return { count: agents.value.clients.length, names: agents.value.clients.slice(0, namesMax) };
  };
  gateway.serve(topic, readLeft);
  const askCopier = async (): Promise<HostCounts['left']> => {
    if (copier.nodeName === undefined) return null;
    const told = await gateway.call(copier.nodeName, topic, {}, answerMsMax).catch(() => null);
    return leftForm.safeParse(told).data ?? null;
  };

  // One question at a time: those that a silent Consul leaves open must not take the connections of clients.
  let asking: Promise<HostCounts['left']> | undefined;
  let kept: { readonly counts: HostCounts; readonly untilMs: number } | undefined;
  return async () => {
    if (kept !== undefined && gateway.monoMs() < kept.untilMs) return kept.counts;
    asking ??= (consul === undefined ? askCopier() : readLeft()).finally(() => (asking = undefined));
    const [left = null, { length: swapped }] = await Promise.all([
      inTime(gateway, answerMsMax, asking),
      lightAgentNames(gateway.view),
    ]);
    const counts = { swapped, left };
    kept = { counts, untilMs: gateway.monoMs() + keptMsPerHost * (swapped + (left?.count ?? 0)) };
    return counts;
  };
}
