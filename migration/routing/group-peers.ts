import { Kind } from '../../src/state/kinds.ts';
import { isCompared, clientRules, type PhaseRule } from '../../src/state/migration/phases.ts';
import { isTree, pathOf, type WriteTarget } from '../consul/rules/write-target.ts';
import type { PartContext } from '../ports/parts.ts';
import { ask, serve, type RequestOf } from '../calls/calls.ts';
import { calls, writtenMsMax } from '../calls/table.ts';
import { inTime } from '../../src/kernel/clock.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { Task } from '../../src/kernel/task.ts';
import type { Row } from '../../src/state/store.ts';
import { compareVersions } from '../../src/crdt/version.ts';

type Written = Required<RequestOf<typeof calls.written>>;
type Register = Pick<Row, 'kind' | 'key'>;

/** How long a server delays its answer for a write to arrive. After that Consul serves the key until the write is here. */
const arrivalMsMax = 250;
/** How long Consul serves a key whose write does not arrive. Replication from Consul brings it by then. */
const awaitedMsMax = 5000;
/** The time between the calls of rule 3. They overlap, so a server is late only if its replies take the rest of a second. */
const contactEveryMs = 250;
/** The writes of one commit share an announcement, up to about this many keys. */
const sharedPathsMax = 256;

/** Another server of the group. Times are monotonic. */
interface Peer {
  /** When that server's latest call of rule 3, or its latest reply to one, has arrived. */
  heardMs: number;
  /** Resolves when the announcements for which no write has waited are answered, or have timed out. */
  unawaited?: Promise<unknown>;
}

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
 * 5. A server that has made no call of rule 3 for a second no longer trusts its copy, so writes do not wait for it. The reply to
 *    its next call waits in their place. One that still replies is waited for: it may not count this server among its own.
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
  /** The announcement that further writes can still join. */
  #shared: { readonly targets: WriteTarget[]; readonly told: Promise<void> } | undefined;
  /** The rules in `local-reads` for which rule 4 is still open. */
  #unsettled: readonly PhaseRule[] = [];
  #settled: ReadonlySet<string> = new Set();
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
  announce(targets: readonly WriteTarget[], isStored: boolean): Promise<void> {
    if (!isStored) return this.#announce(targets, false);
    if (this.#shared === undefined || this.#shared.targets.length >= sharedPathsMax) {
      const all: WriteTarget[] = [];
      const told = Promise.resolve().then(() => {
        this.#shared = undefined;
        return this.#announce(all, true);
      });
      this.#shared = { targets: all, told };
    }
    this.#shared.targets.push(...targets);
    return this.#shared.told;
  }

  async #announce(targets: readonly WriteTarget[], isStored: boolean): Promise<void> {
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
    const { gateway } = this.#context;
    const awaited: Promise<unknown>[] = [];
    for (const name of this.names()) {
      const peer = this.#peer(name);
      const told = ask(gateway, name, calls.written, written).catch(() => undefined);
      if (gateway.clock.monoMs() - peer.heardMs < writtenMsMax) awaited.push(told);
      else peer.unawaited = Promise.all([peer.unawaited, told]).then(() => undefined);
    }
    await Promise.all(awaited);
  }

  /** Rule 5. */
  async #called(from: string | undefined): Promise<null> {
    const { gateway } = this.#context;
    const caller = gateway.gateways().find(({ nodeId }) => nodeId === from);
    if (caller === undefined) return null;
    const peer = this.#peer(caller.nodeName);
    peer.heardMs = gateway.clock.monoMs();
    await peer.unawaited;
    return null;
  }

  /** A server that is new to this process may just have had a reply from the process before. */
  #peer(name: string): Peer {
    const peer = this.#peers.get(name) ?? { heardMs: this.#context.gateway.clock.monoMs() };
    this.#peers.set(name, peer);
    return peer;
  }

  /** The calls begin in `shadow`, where probes are served as in `local-reads`. */
  async #makeContact(): Promise<number> {
    const { gateway, phases } = this.#context;
    if (!phases.rules.some(({ phase }) => isCompared(phase))) return Infinity;
    if (this.#unsettled.length > 0) await this.#settle();
    const askedMs = gateway.clock.monoMs();
    const call = async (name: string): Promise<void> => {
      await ask(gateway, name, calls.contact, null);
      this.#peer(name).heardMs = gateway.clock.monoMs();
    };
    Promise.all(this.names().map(call)).then(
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
      'a server of the group does not respond: in local-reads, default reads are checked at Consul meanwhile',
    );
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
    if (written.head !== null && !needsLog(written) && this.#hasRows(written)) return null;
    const arrived = this.#untilArrived(written).finally(() => this.#awaited.delete(written));
    this.#awaited.set(written, arrived);

    if (written.head !== null) await inTime(gateway.clock, arrivalMsMax, arrived);
    return null;
  }

  /** The writer's log is not enough: the replication from Consul may have brought the write to the writer first. */
  async #untilArrived(written: Written): Promise<void> {
    const { gateway } = this.#context;
    const { head } = written;
    if (head === null) return gateway.clock.sleep(awaitedMsMax);
    let stop = (): void => undefined;
    const keys = new Promise<void>((resolve) => {
      if (this.#hasRows(written)) resolve();
      else stop = gateway.onCommit(() => (this.#hasRows(written) ? resolve() : undefined));
    });
    const log = needsLog(written) ? gateway.untilSeen(head.origin, head.seq, awaitedMsMax) : undefined;
    await inTime(gateway.clock, awaitedMsMax, Promise.allSettled([keys, log]));
    stop();
  }

  #hasRows({ paths, rows }: Written): boolean {
    const { view } = this.#context.gateway;
    if (rows.length === 0)
      return paths.every(
        ({ path, stamp }) => stamp === null || (view.get(Kind.kv, path)?.stamp ?? 0) >= stamp,
      );
    return rows.every((row) => {
      const held = view.get(row.kind, row.key);
      return held !== undefined && compareVersions(held, row) >= 0;
    });
  }

  /** The names of the other live servers of this server's groups, with their spares. */
  names(): readonly string[] {
    return this.#context.gateway.fellowServers();
  }
}

/** No version shows that the deletion of a tree has arrived. */
function needsLog({ paths }: Written): boolean {
  return paths.some(({ stamp }) => stamp === null);
}

function stepOf({ of, prefix, phase, step }: PhaseRule): string {
  return `${of} ${phase} ${step} ${prefix}`;
}
