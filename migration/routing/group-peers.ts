import { Kind } from '../../src/state/kinds.ts';
import { isCompared, clientRules, type PhaseRule } from '../../src/state/migration/phases.ts';
import { isTree, pathOf, type WriteTarget } from '../consul/rules/write-target.ts';
import type { PartContext } from '../ports/parts.ts';
import { ask, serve, type RequestOf } from '../calls/calls.ts';
import { calls, writtenMsMax } from '../calls/table.ts';
import { inTime } from '../../src/kernel/clock.ts';
import { Task } from '../../src/kernel/task.ts';
import type { Row } from '../../src/state/store.ts';
import { compareVersions } from '../../src/crdt/version.ts';

type Written = Required<RequestOf<typeof calls.written>>;
type Register = Pick<Row, 'kind' | 'key'>;

/** How long a server delays its answer for a write to arrive. After that Consul serves the key until the write is here. */
const arrivalMsMax = 250;
/** How long Consul serves a key whose write does not arrive. Replication from Consul brings it by then. */
const awaitedMsMax = 5000;
/** The pause between the calls of rule 3. */
const contactEveryMs = 200;

/**
 * Lets any server of a group serve a client in `local-reads`, so that a load balancer may send each request to another server.
 *
 * 1. A write is acknowledged only when the other servers have it, or know that they lack it and forward reads of the key,
 *    or of the catalog.
 * 2. Each server shows indexes of its own. A `?cas=` with another server's index is sent to Consul with the index that Consul
 *    gave that version, which only the other server can tell (consul-indexes.ts).
 * 3. A server that is stalled or cut off delays a write by one second, and the write is then acknowledged without it. So a server
 *    trusts its copy only while all others have replied to a call that it made within the last second. Replies and announcements
 *    share one ordered stream, so it has then received the announcement of every write that was acknowledged without it.
 *    An announcement that is lost with a broken connection is not repeated: replication alone brings that write.
 * 4. Writes of earlier phases are not announced. So after a step into `local-reads` a server trusts its copy only when all others
 *    have applied that step and ended their older requests, and those writes have had time to arrive.
 */
export class GroupPeers {
  readonly #context: PartContext;
  /** Each with the end of its wait. */
  readonly #awaited = new Map<Written, Promise<void>>();
  readonly #contact: Task;
  /** When this server last made a call to which all others replied. */
  #contactMs = -Infinity;
  /** The rules in `local-reads` for which rule 4 is still open. */
  #unsettled: readonly PhaseRule[] = [];
  #settled: ReadonlySet<string> = new Set();
  #stopWaking = (): void => undefined;

  constructor(context: PartContext) {
    this.#context = context;
    const { gateway } = context;
    serve(gateway, calls.written, (written) => this.#expect(written));
    serve(gateway, calls.contact, () => null);
    this.#contact = new Task(gateway.clock, {
      round: () => this.#makeContact(),
      retryMs: contactEveryMs,
      onProblem: (why) =>
        gateway.log.info(
          { why },
          'a server of the group does not respond: in local-reads, Consul serves default reads meanwhile',
        ),
    });
  }

  start(): void {
    this.#findUnsettled();
    this.#contact.start();
    this.#stopWaking = this.#context.phases.onChange(() => {
      this.#findUnsettled();
      this.#contact.wake();
    });
  }

  stop(): void {
    this.#stopWaking();
    void this.#contact.stop();
  }

  /** Rules 3 and 4: whether another server may have acknowledged a write that this server has not heard of. */
  get mayLackWrites(): boolean {
    const isOutOfTouch = this.#context.gateway.clock.monoMs() - this.#contactMs >= writtenMsMax;
    return (isOutOfTouch || this.#unsettled.length > 0) && this.names().length > 0;
  }

  /** Whether another server has acknowledged a write of the key that is not here yet. `below`: or of a longer key. */
  isAwaited(key: string, below: boolean): boolean {
    for (const { paths } of this.#awaited.keys()) {
      for (const { path, isTree: isOfTree } of paths)
        if ((isOfTree ? key.startsWith(path) : key === path) || (below && path.startsWith(key))) return true;
    }
    return false;
  }

  /** Rule 1. `isStored`: whether this server has the write. */
  async announce(targets: readonly WriteTarget[], isStored: boolean): Promise<void> {
    const { gateway } = this.#context;
    const paths = targets.map((target) => {
      const path = pathOf(target);
      const row = isStored && !isTree(target) ? gateway.view.get(Kind.kv, path) : undefined;
      return { path, isTree: isTree(target), stamp: row?.stamp ?? null };
    });
    const rows = this.#versionsOf(
      paths.flatMap(({ path: key, stamp }) => (stamp === null ? [] : { kind: Kind.kv, key })),
    );
    await this.#tell({ paths, rows, isCatalog: false, head: isStored ? gateway.ownHead() : null });
  }

  /** Rule 1 for the catalog and prepared queries. `stored`: what the write has changed. Undefined: this server lacks it too. */
  async announceCatalog(stored: readonly Register[] | undefined): Promise<void> {
    const { gateway, phases } = this.#context;
    if (phases.catalog?.phase !== 'local-reads') return;
    const head = stored === undefined ? null : gateway.ownHead();
    const written = { paths: [], rows: this.#versionsOf(stored ?? []), isCatalog: true, head };
    if (stored === undefined) await this.#expect(written);
    await this.#tell(written);
  }

  /** Whether a write of the catalog was acknowledged that is not here yet. */
  get awaitsCatalog(): boolean {
    for (const { isCatalog } of this.#awaited.keys()) if (isCatalog) return true;
    return false;
  }

  /** Resolves with whether all writes of the catalog that were acknowledged until now are here a moment later. */
  async catalogArrives(): Promise<boolean> {
    const awaited = [...this.#awaited].filter(([{ isCatalog }]) => isCatalog);
    if (this.mayLackWrites || awaited.some(([{ head }]) => head === null)) return false;
    const all = Promise.all(awaited.map(([, arrived]) => arrived));
    return (await inTime(this.#context.gateway.clock, arrivalMsMax, all)) !== undefined;
  }

  #versionsOf(registers: readonly Register[]): Written['rows'] {
    return registers.flatMap(({ kind, key }) => {
      const row = this.#context.gateway.view.get(kind, key);
      return row === undefined ? [] : { kind, key, term: row.term, timeline: row.timeline, stamp: row.stamp };
    });
  }

  async #tell(written: Written): Promise<void> {
    await Promise.allSettled(
      this.names().map((name) => ask(this.#context.gateway, name, calls.written, written)),
    );
  }

  /** The calls begin in `shadow`, where probes are served as in `local-reads`. */
  async #makeContact(): Promise<number> {
    const { gateway, phases } = this.#context;
    if (!phases.rules.some(({ phase }) => isCompared(phase))) return Infinity;
    if (this.#unsettled.length > 0) await this.#settle();
    const askedMs = gateway.clock.monoMs();
    await Promise.all(this.names().map((name) => ask(gateway, name, calls.contact, null)));
    this.#contactMs = askedMs;
    return contactEveryMs;
  }

  async #settle(): Promise<void> {
    const { gateway, phases } = this.#context;
    const steps = new Set(phases.rules.map(stepOf));
    const applied = this.#unsettled.flatMap(({ of, prefix, step }) =>
      this.names().map((name) =>
        ask(gateway, name, calls.untilApplied, { of, prefix, step, waitMs: writtenMsMax }),
      ),
    );
    await Promise.all(applied);
    if (applied.length > 0) await gateway.clock.sleep(arrivalMsMax);
    this.#settled = steps;
    this.#findUnsettled();
  }

  #findUnsettled(): void {
    this.#unsettled = clientRules(this.#context.phases.rules).filter(
      (rule) => rule.phase === 'local-reads' && !this.#settled.has(stepOf(rule)),
    );
  }

  async #expect(written: Written): Promise<null> {
    const { gateway } = this.#context;

    const arrived = this.#untilArrived(written).finally(() => this.#awaited.delete(written));
    this.#awaited.set(written, arrived);

    if (written.head !== null) await inTime(gateway.clock, arrivalMsMax, arrived);
    return null;
  }

  /** The writer's log is not enough: the replication from Consul may have brought the write to the writer first. */
  async #untilArrived({ paths, rows, head }: Written): Promise<void> {
    const { gateway } = this.#context;
    if (head === null) return gateway.clock.sleep(awaitedMsMax);
    const hasRow = (row: Written['rows'][number]): boolean => {
      const held = gateway.view.get(row.kind, row.key);
      return held !== undefined && compareVersions(held, row) >= 0;
    };
    const hasKeys = (): boolean =>
      rows.length > 0
        ? rows.every(hasRow)
        : paths.every(
            ({ path, stamp }) => stamp === null || (gateway.view.get(Kind.kv, path)?.stamp ?? 0) >= stamp,
          );
    let stop = (): void => undefined;
    const keys = new Promise<void>((resolve) => {
      if (hasKeys()) resolve();
      else stop = gateway.onCommit(() => (hasKeys() ? resolve() : undefined));
    });
    const needsLog = paths.some(({ stamp }) => stamp === null);
    const log = needsLog ? gateway.untilSeen(head.origin, head.seq, awaitedMsMax) : undefined;
    await inTime(gateway.clock, awaitedMsMax, Promise.allSettled([keys, log]));
    stop();
  }

  /** The names of the other live servers of this server's groups, with their spares. */
  names(): readonly string[] {
    return this.#context.gateway.fellowServers();
  }
}

function stepOf({ of, prefix, phase, step }: PhaseRule): string {
  return `${of} ${phase} ${step} ${prefix}`;
}
