import type { MigrationSource, PhaseRule } from '../../../src/state/migration/phases.ts';
import type { GatewayPort, Leadership } from '../../ports/gateway-port.ts';
import { allSettle, actsFor } from '../../ports/leadership.ts';
import type { IndexCheck } from '../../consul/write/consul-txn.ts';
import type { TermKeys } from '../../consul/write/term-keys.ts';
import { readMarks } from './contested-marks.ts';
import {
  dropContested,
  keepBaseline,
  keepContested,
  keepProgress,
  keepSource,
  type Baseline,
  type ReverseStore,
} from './reverse-store.ts';
import type { Consul } from '../../consul/consul.ts';
import { gatewayKey } from '../../consul/rules/gateway-keys.ts';
import type { ConsulIdentity } from '../../consul/cluster/consul-identity.ts';
import { getNodeById, nodeValue } from '../../../src/state/catalog/catalog.ts';
import { readGrants, Zones } from '../../../src/state/zones/zones.ts';
import {
  copiedMarkKey,
  decodeCopiedMark,
  wasCopied,
  type CopiedMark,
} from '../../consul/rules/copied-mark.ts';

/** Thrown where a round cannot go on. The next round begins from what is known then. */
export class Trouble extends Error {}

export interface SourceContinuityOptions {
  readonly gateway: GatewayPort;
  readonly rule: PhaseRule;
  readonly consul: Consul;
  readonly termKeys: TermKeys;
  readonly store: ReverseStore;
  /** Whether a key belongs to this rule, and this gateway owns its zone. */
  readonly isOwn: (key: string) => boolean;
  /** This gateway's leaderships of the groups that own the rule's zones. */
  readonly leaderships: readonly Leadership[];
  /** Whether the cutover was made here, by this gateway or in these ballots. */
  readonly isOwnCutover: boolean;
  /** The Consul cluster that the fleet has agreed on. */
  readonly agreed: () => MigrationSource | undefined;
  readonly identity: ConsulIdentity;
  /** Called when Consul was restored or replaced, and everything is to be compared anew. */
  readonly onRestored: (why: string) => void;
}

/** Rises with each ballot of any of these groups; 0 without one. */
export function ballotOf(leaderships: readonly Leadership[]): number {
  return leaderships.reduce((sum, { ballot }) => sum + ballot, 0);
}

const restored = 'Consul no longer has the last write to it: it was restored';
const replaced = 'another Consul cluster was accepted';

/**
 * Tells whether Consul is still the cluster that the rule was moved away from, and still has what was last written to it.
 * Two keys show it: the term key of the rule, and the progress key that each of this gateway's transactions writes. Their indexes
 * fall when a snapshot is restored, and another cluster has neither.
 */
export class SourceContinuity {
  readonly #options: SourceContinuityOptions;
  /** Why what is known of single keys is out of date. */
  #broken: string | undefined;
  /** What the gateways had received when the term key rose to this index. Undefined: it was not read yet. */
  #cutover: { readonly mark: CopiedMark | undefined; readonly termKeyIndex: number } | undefined;

  constructor(options: SourceContinuityOptions) {
    this.#options = options;
  }

  get #ballot(): number {
    return ballotOf(this.#options.leaderships);
  }

  /** @throws Trouble before reverse replication has begun */
  get baseline(): Baseline {
    const { store, rule } = this.#options;
    const baseline = store.baseline(rule.prefix);
    if (baseline?.term !== rule.term || baseline.ballot !== this.#ballot || this.#cutover === undefined)
      throw new Trouble('reverse replication has not started yet');
    return baseline;
  }

  /** Whether an entry was written directly at Consul shortly before the cutover, and did not reach the gateways. */
  wasMissed(key: string, index: number): boolean {
    const { mark, termKeyIndex = 0 } = this.#cutover ?? {};
    return mark !== undefined && index <= termKeyIndex && !wasCopied(mark, key, index);
  }

  /**
   * Whether Consul had given out this index before the cutover. If `migration.source` names a gateway, its indexes are times, like the
   * stamps of this fleet. The term key is set a moment after the cutover, so its index alone would also cover the first stamps.
   */
  isBeforeCutover(index: number): boolean {
    const cutoverStamp = this.#options.rule.sinceMs * 1000;
    return index > 0 && index <= (this.#cutover?.termKeyIndex ?? 0) && index < cutoverStamp;
  }

  /** Whether an entry with this index was written while a predecessor replicated. Only that gateway knew who wrote it. */
  isInherited(index: number): boolean {
    const { baseline } = this;
    return !baseline.behind && index > (this.#cutover?.termKeyIndex ?? 0) && index <= baseline.index;
  }

  /**
   * What each write has to check at Consul. Begins reverse replication, or begins it anew, where the term key is not the one that
   * was known.
   * @throws Trouble where the term key cannot be had, or another cluster responds
   */
  async termCheck(): Promise<IndexCheck> {
    const { termKeys, rule, store, agreed } = this.#options;
    const { prefix, term } = rule;
    const servers = termKeys.indexOf({ prefix, term }) === undefined ? await this.#servers() : undefined;
    const outcome = await termKeys.check({ prefix, term });
    if (outcome.kind === 'trouble') throw new Trouble(`the term key at Consul: ${outcome.why}`);
    if (outcome.kind === 'stale') {
      throw new Trouble(`Consul knows term ${outcome.term}, this gateway ${term}: a later step was made`);
    }
    const { check } = outcome;
    if (this.#cutover?.termKeyIndex !== check.index) {
      const mark = decodeCopiedMark((await this.#options.consul.readText(copiedMarkKey(prefix))).value);
      this.#cutover = { mark: mark?.step === rule.step - 1 ? mark : undefined, termKeyIndex: check.index };
    }
    const baseline = store.baseline(prefix);
    const known = store.source(prefix);
    const now = {
      termKeyIndex: check.index,
      sourceId: agreed()?.id ?? '',
      servers: servers === undefined || servers.length === 0 ? (known?.servers ?? []) : servers,
    };
    const goesOn = baseline?.term === term && !baseline.over && baseline.ballot === this.#ballot;
    const isSame = known === undefined || known.termKeyIndex === check.index;
    if (goesOn && isSame && this.#broken === undefined) {
      if (servers !== undefined) await store.write(keepSource(prefix, now));
      return check;
    }
    const why = goesOn ? (this.#broken ?? 'the term key at Consul is not the one that was set') : undefined;
    await this.#begin(check.index, now, why);
    return check;
  }

  /** `why`: the reason if Consul was restored or replaced. Undefined: this gateway starts reverse replication in this term. */
  async #begin(
    termKeyIndex: number,
    now: Parameters<typeof keepSource>[1],
    why: string | undefined,
  ): Promise<void> {
    const { gateway, rule, store, isOwn, isOwnCutover, onRestored, consul } = this.#options;
    const { prefix, term } = rule;
    // The gateway that made the cutover starts from the term key's index. Any other gateway must assume that Consul's current
    // state is what the previous owner wrote.
    const isFirst = isOwnCutover && store.baseline(prefix)?.term !== term;
    await stopEarlierOwners(gateway, consul, prefix);
    const index = isFirst ? termKeyIndex : await this.#currentIndex();
    await this.#takeContested(why !== undefined);
    await store.forget(prefix, isOwn);
    const progress = await this.#progress();
    await this.#assertLeads();
    await store.write(
      keepBaseline(prefix, { term, index, over: false, behind: why !== undefined, ballot: this.#ballot }),
      keepSource(prefix, now),
      keepProgress(prefix, progress),
    );
    this.#broken = undefined;
    if (why === undefined) return;
    gateway.log.warn(
      { prefix, why },
      "Consul was restored or replaced: everything is compared, and the gateways' data is copied to it",
    );
    onRestored(why);
  }

  /**
   * To be called before anything is concluded from what Consul shows of a key.
   * @throws Trouble where Consul lacks what was last written to it
   */
  async assertUnbroken(): Promise<void> {
    const { store, rule } = this.#options;
    const { prefix } = rule;
    // The stored indexes are read before Consul's. Consul's indexes may then be higher, but are lower only after a restore.
    const known = store.source(prefix);
    const progress = store.progress(prefix);
    if (known === undefined) return;
    const termKeyIndex = await this.#indexOf(gatewayKey.term(prefix));
    const now = await this.#progress();
    if (termKeyIndex < known.termKeyIndex || now < progress) this.#break();
    // A higher index comes from a transaction whose response was lost, or from the next owner of a zone (`stopEarlierOwners`).
    if (store.progress(prefix) >= now) return;
    await this.#assertLeads();
    await store.write(keepProgress(prefix, now));
  }

  /** Takes over the keys that earlier owners and leaders found contested. A mark is gone after an operator's decision, or a restore. */
  async #takeContested(isRestored: boolean): Promise<void> {
    const { consul, store, rule, isOwn } = this.#options;
    const marked = (await readMarks(consul)).filter(({ key }) => isOwn(key));
    const markedKeys = new Set(marked.map(({ key }) => key));
    const unmarked = [...store.contested(rule.prefix)].filter(
      ({ key }) => isOwn(key) && !markedKeys.has(key),
    );
    const wasLeader = (store.baseline(rule.prefix)?.ballot ?? 0) > 0;
    const isDecided = (key: string): boolean => !isRestored && (wasLeader || store.wasMarked(key));
    await store.write(
      ...marked.filter(({ key }) => !store.isContested(key)).map(keepContested),
      ...unmarked.map((each) => (isDecided(each.key) ? dropContested(each.key) : keepContested(each))),
    );
  }

  /** A deposed leader must not adopt the progress index that its successor has raised to stop it. */
  async #assertLeads(): Promise<void> {
    if (!(await allSettle(this.#options.leaderships)))
      throw new Trouble('another server leads the group now');
  }

  /**
   * The same for a key that was written without a transaction, because it is large. `written`: the index that it got then.
   * @throws Trouble where the key is older now
   */
  assertNotOlder(index: number | undefined, written: number | undefined): void {
    if (index !== undefined && written !== undefined && index < written) this.#break();
  }

  #break(): never {
    const { termKeys, rule } = this.#options;
    termKeys.forget(rule.prefix);
    this.#broken = restored;
    throw new Trouble(restored);
  }

  /** To be called when a restored Consul has all keys again. From then on, a key that Consul lacks was deleted by a client. */
  async caughtUp(): Promise<void> {
    const { store, rule } = this.#options;
    const { baseline } = this;
    if (baseline.behind) await store.write(keepBaseline(rule.prefix, { ...baseline, behind: false }));
  }

  /** @throws Trouble where they are another cluster's, which the fleet has not agreed on */
  async #servers(): Promise<readonly string[]> {
    const { consul, store, rule, identity } = this.#options;
    const cluster = await identity.checkSince(consul.reader, () => store.source(rule.prefix));
    if (cluster.kind === 'other') throw new Trouble(cluster.why);
    if (cluster.kind === 'replaced') this.#broken = replaced;
    return cluster.servers;
  }

  #progress(): Promise<number> {
    const { gateway, rule } = this.#options;
    return this.#indexOf(gatewayKey.progress(gateway.nodeName, rule.prefix));
  }

  /** 0: the key is missing. */
  async #indexOf(key: string): Promise<number> {
    return (await this.#options.consul.readText(key)).index;
  }

  async #currentIndex(): Promise<number> {
    const index = await this.#options.consul.index();
    if (!index.ok) throw new Trouble(index.error);
    return index.value;
  }
}

/**
 * Makes Consul refuse transactions that earlier owners of this gateway's zones have sent and that have not arrived yet. Such a
 * transaction would look like a write that bypassed the gateways. Each one checks the index of its sender's progress key, so this
 * function raises that index. For a group it does so for every server, since any of them may have been the leader.
 * @throws Error when Consul does not respond
 */
async function stopEarlierOwners(gateway: GatewayPort, consul: Consul, prefix: string): Promise<void> {
  const { view, nodeName } = gateway;
  const own = new Zones(readGrants(view))
    .under(prefix)
    .filter(({ value }) => actsFor(gateway, value.ownerId));
  const earlier = new Set<string>();
  for (const { chain } of own) {
    for (const { ownerId, lent } of chain) {
      if (lent === true) break;
      const node = getNodeById(view, ownerId);
      const names = gateway.serversOf(ownerId) ?? (node === undefined ? [] : [nodeValue(node).node]);
      for (const name of names) if (name !== nodeName) earlier.add(gatewayKey.progress(name, prefix));
    }
  }
  const raise = async (key: string): Promise<void> => {
    const progress = await consul.readText(key);
    // The value stays, because its writer may still need it to find out whether a transaction was applied. Consul raises no index
    // unless something changes, so the flags change. If the write fails, the index has just risen anyway.
    await consul.setText(progress, { flags: BigInt(progress.index) });
  };
  await Promise.all([...earlier].map(raise));
}
