import { lightAgentNames } from '../ports/local-keys.ts';
import type { PartContext } from '../ports/parts.ts';
import { ask, serve, type ReplyOf } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';
import type { HostCounts } from '../status.ts';
import { inTime } from '../../src/kernel/clock.ts';
import { isPrefixed } from '../consul/rules/gateway-nodes.ts';
import { readUnswapped } from '../gates/left-behind.ts';

const namesMax = 1000;
/** Pages ask every second, and Consul's list of members has 300 bytes for each host. The value is an estimate. */
const keptMsPerHost = 1;
/** `migrate status` must respond even if Consul hangs. */
const answerMsMax = 1000;

/** Serves the copier's count to other gateways. Returns how to read the counts. */
export function openHostCounts(context: PartContext): () => Promise<HostCounts> {
  const { gateway, copier, consul, phases, settings } = context;

  const readLeft = async (): Promise<ReplyOf<typeof calls.hostsLeft>> => {
    const agents = consul && (await readUnswapped({ consul }, gateway.view));
    if (agents?.ok !== true) return null;
    // In place, all servers were swapped before the cutover. A server without a gateway was rebuilt, and its clients write at Consul.
    const hasLateServers = settings.server !== undefined && phases.catalog?.phase === 'cutover';
    const names = [...agents.value.clients, ...(hasLateServers ? agents.value.servers : [])];
    return { count: names.length, names: names.slice(0, namesMax) };
  };
  serve(gateway, calls.hostsLeft, readLeft);
  const askCopier = async (): Promise<HostCounts['left']> => {
    if (copier.nodeName === undefined) return null;
    return ask(gateway, copier.nodeName, calls.hostsLeft, {}).catch(() => null);
  };

  // Only one request runs at a time. Otherwise requests that a silent Consul leaves open would use up the connections.
  let asking: Promise<HostCounts['left']> | undefined;
  let kept: { readonly counts: HostCounts; readonly untilMs: number } | undefined;
  return async () => {
    if (kept !== undefined && gateway.clock.monoMs() < kept.untilMs) return kept.counts;
    asking ??= (consul === undefined ? askCopier() : readLeft()).finally(() => (asking = undefined));
    const [left = null, hosts] = await Promise.all([
      inTime(gateway.clock, answerMsMax, asking),
      lightAgentNames(gateway.view),
    ]);
    const swapped = hosts.length;
    const names =
      phases.catalog?.phase === 'final' ? [] : hosts.filter((name) => isPrefixed(gateway.view, name));
    const counts = { swapped, left, prefixed: { count: names.length, names: names.slice(0, namesMax) } };
    kept = { counts, untilMs: gateway.clock.monoMs() + keptMsPerHost * (swapped + (left?.count ?? 0)) };
    return counts;
  };
}
