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
  /** Names of this datacenter's failed gateways. */
  readonly failed: () => readonly string[];
  readonly call: (nodeId: string, body: Uint8Array, pool: Pool) => Promise<CallResult>;
}

export const failedText = 'it has failed: bring it back, or remove it with "grapevine force-leave"';

/** Runs an operation, unless it could lock a gateway out. Then no keyring changes, and the reports name that gateway. */
export async function runKeyringOperation(
  orders: KeyringPeers,
  order: KeyringOperation,
): Promise<readonly KeyringReport[]> {
  if (order.kind === 'list' || order.kind === 'install') return askAll(orders, order);
  const list = { kind: 'list', localOnly: false } as const;
  const problemOf = (answer: KeyringAnswer): string | undefined => {
    if (!answer.ok) return answer.error;
    if (order.kind === 'use')
      return answer.keys.includes(order.key) ? undefined : 'it lacks the key: install it first';
    return answer.primary === order.key ? 'it still encrypts with the key' : undefined;
  };
  const lists = await askAll(orders, list);
  const answers = lists.flatMap((report) => report.answers);
  // What every keyring refuses by itself is refused in Serf's words.
  const isFutile = answers.every((answer) => answer.ok && problemOf(answer) !== undefined);
  if (isFutile || answers.every((answer) => problemOf(answer) === undefined)) return askAll(orders, order);
  const judged = (answer: KeyringAnswer): KeyringAnswer => {
    const problem = problemOf(answer);
    const error = `nothing was changed, since this gateway could be locked out; ${problem}`;
    return problem === undefined ? answer : { node: answer.node, ok: false, error };
  };
  return lists.map(({ pool, asked, answers: all }) => ({ pool, asked, answers: all.map(judged) }));
}

/**
 * Runs an operation on the keyring of every live gateway. A gateway has one keyring for both pools, so those of this
 * datacenter are asked once and appear in both reports, with their name in each pool. Gateways of other datacenters
 * are asked over the WAN pool: a key that they do not know would exclude them.
 */
async function askAll(orders: KeyringPeers, order: KeyringOperation): Promise<readonly KeyringReport[]> {
  const { datacenter, own, others } = orders;
  const wan = order.kind === 'list' && order.localOnly ? undefined : others('wan');
  const away = (wan ?? []).filter((member) => member.datacenter !== datacenter);
  const body = packKeyringOperation(order);
  const [answers, awayAnswers] = await Promise.all([
    Promise.all((others('lan') ?? []).map(({ id, name }) => askPeer(orders, id, name, body, 'lan'))),
    Promise.all(away.map(({ id, name }) => askPeer(orders, id, name, body, 'wan'))),
  ]);
  const absent = orders.failed().map((node): KeyringAnswer => ({ node, ok: false, error: failedText }));
  const lan = [own(order), ...answers, ...absent];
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
