import { askAll, type Answer, type ReplyOf } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';
import { isSharedNode } from '../consul/rules/gateway-nodes.ts';
import type { PartContext } from '../ports/parts.ts';
import type { GateFinding } from '../gate.ts';
import { namingCatalog, type Mark } from '../ports/naming.ts';

export type SwappedServers = readonly Answer<ReplyOf<typeof calls.swappedServer>>[];

/** A registration reaches the two agents one after the other, and a missed one is copied within seconds. */
const waitMs = 15_000;

export function askSwappedServers(
  { gateway }: PartContext,
  without: readonly string[],
): Promise<SwappedServers> {
  const asked = gateway
    .gateways()
    .filter(({ nodeName }) => isSharedNode(gateway.view, nodeName) && !without.includes(nodeName));
  return askAll(gateway, asked, calls.swappedServer, null);
}

/** Undefined: the gateways have machines of their own. */
export function judgeSwappedServers(answers: SwappedServers = []): GateFinding | undefined {
  if (answers.length === 0) return undefined;
  const left = answers.flatMap((each) => (each.ok && !each.reply.hasPorts ? each.member.nodeName : []));
  if (left.length > 0) {
    const detail = `Consul still has the client ports of ${left.join(', ')}: run "sudo grapevine swap -take-ports" on each, one at a time. A container does that by itself, and its log says what it waits for`;
    return { state: 'red', detail };
  }
  const problems = (mark: Mark): readonly string[] =>
    answers.flatMap((each) => {
      if (!each.ok) return each.why;
      const ids = each.reply.differing.map((id) => JSON.stringify(id)).join(', ');
      return ids === ''
        ? []
        : `on ${each.member.nodeName} only one of Consul and the gateway runs ${mark(ids)}: run "consul reload" there. The gateway's log names what it cannot run`;
    });
  if (problems(String).length === 0)
    return { state: 'green', detail: "the gateways have the ports, services and checks of Consul's servers" };
  const state = answers.every(({ ok }) => ok) ? 'red' : 'unknown';
  return { state, waitMs, ...namingCatalog((mark) => problems(mark).join('; ')) };
}
