import { keyTarget } from '../consul/rules/write-target.ts';
import { entryOf, isDenied, putOp, txnBody } from '../consul/write/consul-txn.ts';
import type { OwnWrites } from '../dual-write/own-writes.ts';
import type { ConsulContext } from '../ports/parts.ts';
import { someAtOnce } from '../ports/some-at-once.ts';
import { locksFromConsul } from './unmoved-holders.ts';

/** How long the woken clients get to receive their responses, also from a server that is a little behind. Guess. */
const deliveryMs = 500;

/**
 * Ends the blocking queries that wait at Consul for a locked key. One that is older than the load balancer's switch would show its
 * holder the keeper, and the holder would step down. Woken before the cutover, it sees its own session, and asks again at a gateway.
 *
 * Consul wakes nobody for a write that changes nothing. So one transaction acquires the lock twice for its holder: with other flags,
 * and as it was. Only `ModifyIndex` changes. Rejects if Consul does not respond.
 */
export async function wakeWatchers(
  context: ConsulContext,
  ownWrites: OwnWrites,
  prefix: string,
): Promise<void> {
  const { gateway, proxy } = context;
  const consul = context.consul.with({ priority: 'step' });
  const locks = locksFromConsul(context, prefix);
  await someAtOnce(locks, async ({ key }) => {
    const reading = await consul.readKey(key);
    if (reading.kind === 'trouble') throw new Error(`a locked key cannot be read at Consul: ${reading.why}`);
    if (reading.kind === 'absent' || reading.entry.session === '') return;
    const { session, flags, value, modifyIndex } = reading.entry;
    const put = { kind: 'kv-put', key, mode: { kind: 'acquire', session } } as const;
    const ops = [
      putOp({ ...put, flags: flags ^ 1n, value: new Uint8Array() }, 0n),
      putOp({ ...put, flags, value }, 0n),
    ];
    // The end of a session changes the key's index too, so the first check also proves that the holder is the same.
    const check = JSON.stringify({ KV: { Verb: 'check-session', Key: key, Session: session } });
    const answer = await consul.txn(txnBody([{ key, index: modifyIndex }], [check, ...ops], []));
    const written =
      answer.kind === 'answer' && answer.said.kind === 'done'
        ? entryOf(answer.said.results.at(-1), value)
        : undefined;
    if (written !== undefined) {
      proxy.sawIndex(written.modifyIndex);
      ownWrites.note(key, { index: written.modifyIndex, deleted: false });
    } else if (answer.kind !== 'answer' || answer.status >= 500) {
      ownWrites.noteUnindexed([keyTarget(key)], modifyIndex);
      throw new Error(
        `the watchers of a locked key were not woken: ${answer.kind === 'answer' ? answer.text.slice(0, 200) : answer.why}`,
      );
    } else if (answer.said.kind !== 'failed' || isDenied(answer.text)) {
      // The keeper cannot take a lock that is too large or denied either. A key that has changed has woken its watchers itself.
      gateway.log.warn(
        { key, why: answer.text.slice(0, 200) },
        'the watchers of a locked key were not woken',
      );
    }
  });
  if (locks.length > 0) await gateway.clock.sleep(deliveryMs);
}
