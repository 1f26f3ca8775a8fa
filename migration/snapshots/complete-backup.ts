import type { Caller } from '../../compat/acl/access-control.ts';
import { ownReply } from '../../compat/proxy/replies.ts';
import type { ProxiedRequest } from '../../compat/http/interceptor.ts';
import { failure, type Reply } from '../../compat/wire/http.ts';
import { inTime } from '../../src/kernel/clock.ts';
import { clientRules, type PhaseRule } from '../../src/state/migration/phases.ts';
import { readGrants, Zones } from '../../src/state/zones/zones.ts';
import { ask } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';
import type { PartContext } from '../ports/parts.ts';

// After a cutover, a swapped server still saves Consul's snapshot.
//
// Promise: it has every write that an owner in this region acknowledged before the request, or the request fails. Other regions are not
// waited for, so a region saves its backups alone. Neither are keys that cannot be replicated at all, which `grapevine status` names.

const waitMsMax = 10_000;
const pollMs = 100;

/** `pass` forwards the request to Consul, which only then checks the token. */
export function completeBackup(
  context: PartContext,
  caller: Caller,
  pass: () => ProxiedRequest | Reply,
): ProxiedRequest {
  const gone = new AbortController();
  const reply = untilReplicated(context, gone.signal).then((problem) => {
    const passed = problem === undefined ? pass() : refusal(problem, caller);
    if (passed.kind === 'reply') return ownReply(passed);
    if (gone.signal.aborted) passed.cancel();
    else gone.signal.addEventListener('abort', passed.cancel, { once: true });
    return passed.reply;
  });
  return { kind: 'proxied', reply, cancel: () => gone.abort() };
}

function refusal(problem: string, { permissions, refusal: unresolved }: Caller): Reply {
  const maySave = unresolved === undefined && permissions.allowsPlain('acl', 'write');
  return failure(
    500,
    `Consul's snapshot may lack acknowledged writes${maySave ? `, because ${problem}` : ''}. "grapevine status" says why. Save the gateways' data with ` +
      '"grapevine snapshot save", or add -stale to save what Consul has',
  );
}

/** Resolves to the problem that is left after `waitMsMax`. */
async function untilReplicated(context: PartContext, gone: AbortSignal): Promise<string | undefined> {
  const { gateway, phases } = context;
  const { clock } = gateway;
  const startMs = clock.monoMs();
  /** By gateway and rule: a time at which all earlier writes were in its queue. A comparison of all keys adds old ones to it. */
  const queuedMs = new Map<string, number>();
  const problemAt = async (
    name: string | undefined,
    { of, prefix }: PhaseRule,
  ): Promise<string | undefined> => {
    if (name === undefined) return 'a group of this region has no leader';
    const askedMs = clock.monoMs();
    const asked = ask(gateway, name, calls.status, {}).catch(() => undefined);
    const status = await inTime(clock, waitMsMax / 2, asked);
    if (status === undefined) return `${name} does not respond`;
    const lagMs = status.rules.find((each) => each.kind === of && each.prefix === prefix)?.reverse?.lagMs;
    const id = `${name} ${of} ${prefix}`;
    const sinceMs = queuedMs.get(id) ?? Infinity;
    if (typeof lagMs !== 'number' || lagMs === Infinity) {
      queuedMs.delete(id);
      return `${name} is still comparing its data with Consul's`;
    }
    if (lagMs === 0 || askedMs - lagMs > sinceMs) return undefined;
    queuedMs.set(id, Math.min(sinceMs, clock.monoMs()));
    return `reverse replication at ${name} is ${Math.ceil(lagMs / 1000)} s behind`;
  };
  for (;;) {
    const rules = clientRules(phases.rules).filter(({ phase }) => phase === 'cutover');
    const problems = await Promise.all(
      rules.flatMap((rule) => replicatorsOf(context, rule).map((name) => problemAt(name, rule))),
    );
    const problem = problems.find((each) => each !== undefined);
    if (problem === undefined || gone.aborted || clock.monoMs() - startMs > waitMsMax) return problem;
    await clock.sleep(pollMs, gone);
  }
}

/** The gateways of this region that replicate a rule to Consul. Undefined stands for a group without a leader. */
function replicatorsOf(
  { gateway, phases, copier }: PartContext,
  { of, prefix }: PhaseRule,
): readonly (string | undefined)[] {
  const all = gateway.gateways();
  const region = all.find(({ nodeId }) => nodeId === gateway.nodeId)?.region;
  const near = all.filter((each) => each.region === region);
  if (of === 'catalog')
    return near.map(({ nodeName }) => nodeName).filter((name) => name === copier.nodeName);
  const names = new Zones(readGrants(gateway.view)).under(prefix).flatMap(({ value: zone }) => {
    const first = zone.prefix.length > prefix.length ? zone.prefix : prefix;
    const servers = gateway.serversOf(zone.ownerId) ?? [];
    const isNear = near.some(({ nodeId, nodeName }) => nodeId === zone.ownerId || servers.includes(nodeName));
    if (!isNear || phases.ofKey(first)?.prefix !== prefix) return [];
    return [all.find(({ nodeId }) => nodeId === gateway.ownerOf(first))?.nodeName];
  });
  return [...new Set(names)];
}
