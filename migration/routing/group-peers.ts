import { authorityOf, type PhaseRule } from '../../src/state/migration/phases.ts';
import type { PartContext } from '../ports/parts.ts';
import { ask, serve, type RequestOf } from '../calls/calls.ts';
import { calls, writtenMsMax } from '../calls/table.ts';
import { inTime } from '../../src/kernel/clock.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { Task } from '../../src/kernel/task.ts';
import type { Row } from '../../src/state/store.ts';
import { compareVersions } from '../../src/crdt/version.ts';

type Written = RequestOf<typeof calls.written>;
type Register = Pick<Row, 'kind' | 'key'>;

/** How long a server delays its response for a write to arrive. After that its reads are checked at Consul until the write has arrived. */
const arrivalMsMax = 250;
/** The time between the calls of rule 2. They overlap, so a server is late only if its replies take the rest of a second. */
const contactEveryMs = 250;

/** Another server of the group. Times are monotonic. */
interface Peer {
  /** When that server's latest call of rule 2, or its latest reply to one, has arrived. */
  heardMs: number;
  /** Resolves when all announcements to it are answered, or have timed out. */
  pending?: Promise<unknown>;
  /** Whether one has timed out or was not sent, and that server has not been told so. */
  hasMissed?: boolean;
}

/**
 * Lets any server of a group serve the catalog in `local-reads`, so that a load balancer may send each request to another server.
 *
 * 1. A write of the catalog is acknowledged only when the other servers have it, or know that they lack it and check their reads
 *    at Consul (catalog-reads.ts).
 * 2. A server that is stalled or cut off delays a write by one second, and the write is then acknowledged without it. So a server
 *    trusts its copy only while all others have replied to a call that it made within the last second. Such a reply waits for the
 *    announcements before it. If one of them was lost, it first tells the caller that it lacks a write. Servers that count as failed
 *    are not called, so a server does not trust its copy while they are a majority.
 * 3. Writes of earlier phases are not announced. So after a step into `local-reads` a server trusts its copy only when all others
 *    have applied that step and ended their older requests, and those writes have had time to arrive.
 * 4. A server that has made no call of rule 2 for a second no longer trusts its copy, so writes do not wait for it. The reply to
 *    its next call waits in their place. A server that still replies is waited for: it may not count this server among its own.
 * 5. After a step back, a server refuses those calls. It announces its writes for one more second, in which a server that lacks the
 *    step may still trust its copy.
 */
export class GroupPeers {
  readonly #context: PartContext;
  /** Each with the end of its wait. */
  readonly #awaited = new Map<Written, Promise<void>>();
  readonly #contact: Task;
  /** By node name. */
  readonly #peers = new Map<string, Peer>();
  /** When this server last made a call to which all others replied. */
  #contactMs = -Infinity;
  #isLateLogged = false;
  /** The last step of the catalog for which rule 3 is done. */
  #settledStep: number | undefined;
  #stopWaking = (): void => undefined;

  constructor(context: PartContext) {
    this.#context = context;
    const { gateway } = context;
    serve(gateway, calls.written, (written) => this.#expect(written));
    serve(gateway, calls.contact, (_, from) => this.#called(from));
    this.#contact = new Task(gateway.clock, {
      round: () => this.#makeContact(),
      retryMs: contactEveryMs,
      onProblem: (why) => this.#logLate(why),
    });
  }

  start(): void {
    this.#contact.start();
    this.#stopWaking = this.#context.phases.onChange(this.#contact.wake);
  }

  stop(): void {
    this.#stopWaking();
    void this.#contact.stop();
  }

  /** Whether another server may have acknowledged a write that this gateway lacks. */
  get mayLackWrites(): boolean {
    return this.#awaited.size > 0 || this.#mayHaveMissedWrites;
  }

  /** Resolves with whether all those writes have arrived within a moment. */
  async writesArrive(): Promise<boolean> {
    if (this.#mayHaveMissedWrites || [...this.#awaited.keys()].some(({ rows }) => rows === null))
      return false;
    const all = Promise.all(this.#awaited.values());
    return (await inTime(this.#context.gateway.clock, arrivalMsMax, all)) !== undefined;
  }

  /** Rules 2 and 3. */
  get #mayHaveMissedWrites(): boolean {
    const { gateway, phases } = this.#context;
    if (gateway.lacksMajority()) return true;
    const isOutOfTouch = gateway.clock.monoMs() - this.#contactMs >= writtenMsMax;
    return (isOutOfTouch || this.#settledStep !== phases.catalog?.step) && gateway.fellowServers().length > 0;
  }

  /** Rules 1 and 5. */
  get isAnnouncing(): boolean {
    return (
      this.#context.phases.catalog?.phase === 'local-reads' || this.#peers.values().some(this.#isTrusting)
    );
  }

  readonly #isTrusting = (peer: Peer): boolean =>
    this.#context.gateway.clock.monoMs() - peer.heardMs < writtenMsMax;

  /** Rule 1, also for prepared queries. `stored`: what the write has changed. Undefined: this server lacks it too. */
  async announce(stored: readonly Register[] | undefined): Promise<void> {
    if (!this.isAnnouncing) return;
    const rows = stored?.flatMap(({ kind, key }) => {
      const row = this.#context.gateway.view.get(kind, key);
      return row === undefined ? [] : { kind, key, term: row.term, timeline: row.timeline, stamp: row.stamp };
    });
    const written = { rows: rows ?? null };
    if (rows === undefined) await this.#expect(written);
    await this.#tell(written);
  }

  async #tell(written: Written): Promise<void> {
    const { gateway } = this.#context;
    const awaited: Promise<unknown>[] = [];
    const fellows = gateway.fellowServers();
    // A server that this one does not count among its own may still rely on its replies.
    for (const name of new Set([...fellows, ...this.#peers.keys()])) {
      const peer = this.#peer(name);
      const isTrusting = this.#isTrusting(peer);
      if (!isTrusting && !fellows.includes(name)) {
        peer.hasMissed = true;
        continue;
      }
      const told = ask(gateway, name, calls.written, written).catch(() => (peer.hasMissed = true));
      if (isTrusting) awaited.push(told);
      peer.pending = Promise.all([peer.pending, told]).then(() => undefined);
    }
    await Promise.all(awaited);
  }

  /** Rules 2 and 4. */
  async #called(from: string | undefined): Promise<null> {
    const { gateway, phases } = this.#context;
    const phase = phases.catalog?.phase ?? 'passthrough';
    if (phase !== 'local-reads' && authorityOf(phase) === 'source')
      throw new Error(`it is in phase ${phase}`);
    const caller = gateway.gateways().find(({ nodeId }) => nodeId === from);
    if (caller === undefined) return null;
    const peer = this.#peer(caller.nodeName);
    peer.heardMs = gateway.clock.monoMs();
    await peer.pending;
    if (peer.hasMissed === true) {
      await ask(gateway, caller.nodeName, calls.written, { rows: null });
      peer.hasMissed = false;
    }
    return null;
  }

  /** A server that is new to this process may just have had a reply from the process before. */
  #peer(name: string): Peer {
    const peer = this.#peers.get(name) ?? { heardMs: this.#context.gateway.clock.monoMs() };
    this.#peers.set(name, peer);
    return peer;
  }

  async #makeContact(): Promise<number> {
    const { gateway, phases } = this.#context;
    const { catalog } = phases;
    if (catalog?.phase !== 'local-reads') return Infinity;
    if (this.#settledStep !== catalog.step) await this.#settle(catalog);
    const askedMs = gateway.clock.monoMs();
    const call = async (name: string): Promise<void> => {
      await ask(gateway, name, calls.contact, null);
      this.#peer(name).heardMs = gateway.clock.monoMs();
    };
    Promise.all(gateway.fellowServers().map(call)).then(
      () => {
        this.#contactMs = Math.max(this.#contactMs, askedMs);
        this.#isLateLogged = false;
      },
      (error: unknown) => this.#logLate(errorText(error)),
    );
    return contactEveryMs;
  }

  #logLate(why: string): void {
    if (this.#isLateLogged) return;
    this.#isLateLogged = true;
    this.#context.gateway.log.info(
      { why },
      'a server of the group is late, or in another phase: in local-reads, default reads of the catalog are checked at Consul meanwhile',
    );
  }

  /** Rule 3. */
  async #settle({ of, prefix, step }: PhaseRule): Promise<void> {
    const { gateway } = this.#context;
    const applied = gateway
      .fellowServers()
      .map((name) => ask(gateway, name, calls.untilApplied, { of, prefix, step, waitMs: writtenMsMax }));
    await Promise.all(applied);
    if (applied.length > 0) await gateway.clock.sleep(arrivalMsMax);
    this.#settledStep = step;
  }

  async #expect(written: Written): Promise<null> {
    if (this.#has(written)) return null;
    const arrived = this.#untilArrived(written).finally(() => this.#awaited.delete(written));
    this.#awaited.set(written, arrived);
    if (written.rows !== null) await inTime(this.#context.gateway.clock, arrivalMsMax, arrived);
    return null;
  }

  /** After `limits.lag`, replication from Consul has brought the write, or the copy is too old to be read. */
  async #untilArrived(written: Written): Promise<void> {
    const { gateway, settings } = this.#context;
    const { promise, resolve } = Promise.withResolvers<void>();
    const stop = gateway.onCommit(() => (this.#has(written) ? resolve() : undefined));
    await inTime(gateway.clock, settings.lagMsMax, promise);
    stop();
  }

  #has({ rows }: Written): boolean {
    const hasArrived = (row: NonNullable<Written['rows']>[number]): boolean => {
      const existing = this.#context.gateway.view.get(row.kind, row.key);
      return existing !== undefined && compareVersions(existing, row) >= 0;
    };
    return rows?.every(hasArrived) === true;
  }
}
