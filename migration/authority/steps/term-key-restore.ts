import type { PhaseRule } from '../../../src/state/migration/phases.ts';
import type { Zones } from '../../../src/state/zones/zones.ts';
import type { MigrationPart, PartContext } from '../../ports/parts.ts';
import type { SourceProxy } from '../../source/proxy/source-proxy.ts';
import { readKey } from '../../source/read/read-key.ts';
import { gatewayKeys } from '../../source/rules/gateway-keys.ts';
import { isDenied, putOp, readTxnAnswer, txnBody } from '../../source/write/consul-txn.ts';
import { termKey } from '../../source/write/term-keys.ts';
import { isGuarded } from '../dual-write/missed-step.ts';
import type { WriteHolds } from '../routing/write-holds.ts';

/** How a gateway owns the zone of a prefix that is cut over. */
export interface Ownership {
  readonly prefix: string;
  /** The term of the zone's grant. A gateway that takes the zone over gets a higher one. */
  readonly zoneTerm: number;
}

/** The key at the source with the term of the zone whose owner began the last cutover of a prefix. */
function ownerKey(prefix: string): string {
  return `${gatewayKeys}owner/${prefix}`;
}

/**
 * To be called before the term key of a prefix is raised for a cutover: an earlier owner of the zone must not set it back.
 * @throws Error where a later owner has begun a cutover
 */
export async function claimCutover(
  proxy: SourceProxy,
  token: string,
  { prefix, zoneTerm }: Ownership,
): Promise<void> {
  const key = ownerKey(prefix);
  for (;;) {
    // oxlint-disable-next-line no-await-in-loop -- again where another write came between
    const held = await numberAt(proxy, token, key);
    if (held.value > zoneTerm) throw new Error('another gateway has taken the zone over');
    if (held.value === zoneTerm) return;
    // oxlint-disable-next-line no-await-in-loop -- as above
    if (await setNumber(proxy, token, { ...held, value: zoneTerm })) return;
  }
}

/**
 * Sets a term key back to the term of its rule, where it was raised for a cutover that was called off: until then the source
 * refuses the writes of every gateway. Only the owner of the zone may do it: it makes the steps, and knows that none comes. An
 * earlier owner that has not heard of a takeover leaves the key as it is.
 */
export async function restoreTermKey(
  proxy: SourceProxy,
  token: string,
  { prefix, term }: Pick<PhaseRule, 'prefix' | 'term'>,
  zoneTerm: number,
): Promise<'restored' | 'as-it-was'> {
  for (;;) {
    // oxlint-disable-next-line no-await-in-loop -- again where another write came between
    const held = await numberAt(proxy, token, termKey(prefix));
    if (!(held.value > term)) return 'as-it-was';
    // oxlint-disable-next-line no-await-in-loop -- as above
    const owner = await numberAt(proxy, token, ownerKey(prefix));
    if (owner.value > zoneTerm) return 'as-it-was';
    // oxlint-disable-next-line no-await-in-loop -- as above
    if (await setNumber(proxy, token, { ...held, value: term }, owner)) return 'restored';
  }
}

interface HeldNumber {
  readonly key: string;
  readonly value: number;
  /** The key's ModifyIndex. 0: it is missing. */
  readonly index: number;
}

async function numberAt(proxy: SourceProxy, token: string, key: string): Promise<HeldNumber> {
  const reading = await readKey(proxy, token, key);
  if (reading.kind === 'trouble') throw new Error(reading.why);
  if (reading.kind === 'absent') return { key, value: 0, index: 0 };
  const { value, modifyIndex: index } = reading.entry;
  return { key, value: Number(Buffer.from(value).toString()), index };
}

/** Sets a key that still has this index, if `unchanged` has its index, too. False: one of them has another one by now. */
async function setNumber(
  proxy: SourceProxy,
  token: string,
  { key, value, index }: HeldNumber,
  unchanged?: HeldNumber,
): Promise<boolean> {
  const checks = unchanged === undefined || unchanged.index === 0 ? [] : [unchanged];
  const put = { kind: 'kv-put', key, flags: 0n, value: Buffer.from(String(value)) } as const;
  const body = txnBody(checks, [putOp({ ...put, mode: { kind: 'cas', index: 0n } }, BigInt(index))], []);
  const answer = await proxy.ask({ method: 'PUT', path: '/v1/txn', token, body });
  if (answer.kind !== 'answer') throw new Error(answer.why);
  const said = readTxnAnswer(answer.status, answer.body.toString());
  const denied = said.kind === 'failed' && said.errors.some(({ what }) => isDenied(what));
  if (said.kind === 'other' || denied)
    throw new Error(`${answer.status} ${answer.body.toString().slice(0, 200)}`);
  return said.kind === 'done';
}

/** Longer than any hold: steps of a cutover that this gateway coordinated before it crashed have come by then. */
const afterStartMs = 12_000;
const againMs = 2000;

/** After a start, restores the term keys of cutovers that were cut short when this gateway crashed. */
export function openTermKeyRestore(
  { gateway, phases, proxy, settings }: PartContext,
  holds: Pick<WriteHolds, 'size'>,
  zones: () => Zones,
): MigrationPart {
  const abort = new AbortController();
  let running: Promise<void> | undefined;
  let problem: string | undefined;
  const restored: string[] = [];

  const run = async (source: SourceProxy): Promise<void> => {
    await gateway.clock.sleep(afterStartMs, abort.signal);
    const token = settings.source?.token ?? '';
    const looked = new Set<string>();
    while (!abort.signal.aborted) {
      for (const rule of phases.rules) {
        const zone = zones().ofKey(rule.prefix)?.value;
        if (rule.of !== 'kv' || !isGuarded(rule) || zone?.ownerId !== gateway.nodeId) continue;
        const name = `${rule.prefix} ${rule.term} ${zone.term}`;
        if (looked.has(name) || holds.size > 0) continue;
        try {
          // oxlint-disable-next-line no-await-in-loop -- one after the other
          if ((await restoreTermKey(source, token, rule, zone.term)) === 'restored') {
            restored.push(rule.prefix);
            gateway.log.warn(
              { prefix: rule.prefix },
              'a cutover had been cut short: its term key at the source was set back, writes go on as before',
            );
          }
          looked.add(name);
          problem = undefined;
        } catch (error) {
          problem = error instanceof Error ? error.message : String(error);
        }
      }
      // oxlint-disable-next-line no-await-in-loop -- a poll
      await gateway.clock.sleep(againMs, abort.signal);
    }
  };

  return {
    start: () => {
      if (proxy !== undefined) running = run(proxy);
    },
    stop: async () => {
      abort.abort();
      await running;
    },
    status: () => ({ cutShort: restored, problem: problem ?? null }),
  };
}
