import { inTime } from '../../src/kernel/clock.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import type { NodeValue } from '../../src/state/values.ts';
import { ask, serve } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';
import { stringOf } from '../consul/read/decode.ts';
import { readMemberNames } from '../consul/read/inventory.ts';
import { gatewayNodePrefix } from '../consul/rules/gateway-names.ts';
import { isNodeNameMirrored } from '../consul/rules/key-rules.ts';
import { hasConsul, writesToConsul, type ConsulContext, type PartContext } from '../ports/parts.ts';
import { describeAnswer } from '../reverse/catalog/source-entries.ts';
import { isFleetReading, nodeCreation } from '../reverse/rules/own-name.ts';

export type NewHost = Pick<NodeValue, 'node' | 'id' | 'address'>;

/** The host's agent gives up on its gateway after three seconds. */
const answerMsMax = 2000;
/**
 * The name is final, so one stall must not decide it. But a host must attach also while Consul hangs. So a gateway sends hosts
 * away for five seconds after a timeout, and then not for ten minutes. The first host may be sent away once by each gateway.
 */
const [retryMsMax, stallKeptMs] = [5000, 600_000];
/** Hosts that start together share one list of Consul's members. */
const membersKeptMs = 1000;

/**
 * Returns the function that decides the name of a host at Consul, at its first attachment. True: the host has its own name, and
 * Consul has a node for it. False: it is `grapevine-NAME`, if Consul gets it at all. Undefined: Consul is slow, and the host
 * is to try again.
 */
export function openNewHosts(context: PartContext): (host: NewHost) => Promise<boolean | undefined> {
  const { gateway, copier, phases } = context;
  const claim = writesToConsul(context) ? nameClaims(context) : undefined;
  if (claim !== undefined) serve(gateway, calls.claimHostName, claim);
  const whyNot = async (host: NewHost): Promise<string | null> => {
    if (claim !== undefined) return claim(host);
    if (copier.nodeName === undefined) return 'no gateway with migration.source responds';
    return ask(gateway, copier.nodeName, calls.claimHostName, host);
  };
  let stalledAtMs = -Infinity;
  return async ({ node, id, address }) => {
    const isExported = hasConsul(context) ? claim !== undefined : phases.rules.length > 0;
    if (!isExported || phases.catalog?.phase === 'final') return false;
    const asking = whyNot({ node, id, address }).catch(errorText);
    const why = await inTime(gateway.clock, answerMsMax, asking);
    if (why === undefined) {
      const monoMs = gateway.clock.monoMs();
      if (monoMs - stalledAtMs > stallKeptMs) stalledAtMs = monoMs;
      if (monoMs - stalledAtMs < retryMsMax) return undefined;
    }
    if (why === null) return true;
    gateway.log.info(
      { node, atConsul: gatewayNodePrefix + node, why: why ?? 'Consul did not respond in time' },
      'a host has another name at Consul',
    );
    return false;
  };
}

/** The function resolves to null if the host has its own node at Consul now, and otherwise to the reason. */
function nameClaims({
  gateway,
  consul: { forClient: consul },
  identity,
}: ConsulContext): (host: NewHost) => Promise<string | null> {
  let members: { readonly names: ReturnType<typeof readMemberNames>; readonly atMs: number } | undefined;
  const memberNames = (): ReturnType<typeof readMemberNames> => {
    const atMs = gateway.clock.monoMs();
    if (members === undefined || atMs - members.atMs > membersKeptMs)
      members = { names: readMemberNames(consul), atMs };
    return members.names;
  };
  return async ({ node, id, address }) => {
    const name = node.toLowerCase();
    if (name.startsWith(gatewayNodePrefix) || name.includes('/') || !isNodeNameMirrored(name))
      return 'its name is reserved, or does not fit in a URL';
    const [own, prefixed, cluster] = await Promise.all([
      consul.reader.node(node),
      consul.reader.node(gatewayNodePrefix + node),
      identity.check(consul.reader),
    ]);
    if (cluster.kind === 'other') return cluster.why;
    if (prefixed.node !== null) return 'Consul already knows it by that name';
    if (isFleetReading(own)) return null;
    if (own.node !== null)
      return stringOf(own.node.raw, 'ID') === id
        ? 'it is swapped without -keep-node'
        : 'another node has its name';
    const names = await memberNames();
    if (!names.ok) return names.error;
    // Consul's leader removes the node of a member that has left, every minute until it forgets that member.
    if (names.value.has(name)) return 'Consul still lists a member of its name';
    const answer = await consul.txn(nodeCreation(node, address));
    if (answer.kind === 'answer' && answer.status === 200) return null;
    // An earlier attempt that timed out may have created the node meanwhile.
    return isFleetReading(await consul.reader.node(node)) ? null : describeAnswer(answer);
  };
}
