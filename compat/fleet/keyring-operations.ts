import type { CallResult } from '../../src/node/requests/calls.ts';
import type { MemberFacts } from '../../src/swim/member.ts';
import { packKeyringOperation, unpackKeyring } from './peer-services.ts';
import type { KeyringAnswer, KeyringOperation, KeyringReport, Pool } from './fleet-port.ts';

export interface KeyringPeers {
  readonly datacenter: string;
  /** Runs the operation on this gateway. */
  readonly own: (order: KeyringOperation) => KeyringAnswer;
  /** Live members except this gateway; undefined if there is no such pool. */
  readonly others: (pool: Pool) => readonly Pick<MemberFacts, 'id' | 'name' | 'datacenter'>[] | undefined;
  readonly call: (nodeId: string, body: Uint8Array, pool: Pool) => Promise<CallResult>;
}

/**
 * Runs an operation on the keyring of every live gateway. A gateway has one keyring for both pools, so those of this
 * datacenter are asked once and appear in both reports, with their name in each pool. Gateways of other datacenters
 * are asked over the WAN pool: a key that they do not know would exclude them.
 */
export async function runKeyringOperation(
  orders: KeyringPeers,
  order: KeyringOperation,
): Promise<readonly KeyringReport[]> {
  const { datacenter, own, others } = orders;
  const wan = order.kind === 'list' && order.localOnly ? undefined : others('wan');
  const away = (wan ?? []).filter((member) => member.datacenter !== datacenter);
  const body = packKeyringOperation(order);
  const [answers, awayAnswers] = await Promise.all([
    Promise.all((others('lan') ?? []).map(({ id, name }) => askPeer(orders, id, name, body, 'lan'))),
    Promise.all(away.map(({ id, name }) => askPeer(orders, id, name, body, 'wan'))),
  ]);
  const lan = [own(order), ...answers];
  const reports: KeyringReport[] = [{ pool: 'lan', asked: lan.length, answers: lan }];
  if (wan !== undefined) {
    const inWan = lan.map((answer) => ({ ...answer, node: `${answer.node}.${datacenter}` }));
    const all = [...inWan, ...awayAnswers];
    reports.push({ pool: 'wan', asked: all.length, answers: all });
  }
  return reports;
}

async function askPeer(
  { call }: KeyringPeers,
  nodeId: string,
  node: string,
  body: Uint8Array,
  pool: Pool,
): Promise<KeyringAnswer> {
  const result = await call(nodeId, body, pool);
  if (!result.ok) return { node, ok: false, error: result.error };
  try {
    return { ...unpackKeyring(result.body), node };
  } catch {
    return { node, ok: false, error: 'its answer cannot be read' };
  }
}
