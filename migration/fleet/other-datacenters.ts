import { bytesEqual, encode } from '../../src/kernel/codec.ts';
import { Slots } from '../../src/kernel/slots.ts';
import { Task } from '../../src/kernel/task.ts';
import { getAcl } from '../../src/state/acl/values.ts';
import { Kind } from '../../src/state/kinds.ts';
import { authorityOf, clientRules } from '../../src/state/migration/phases.ts';
import { migrationSource, sourceKey } from '../../src/state/migration/rules.ts';
import { askOtherDatacenter, serve } from '../calls/calls.ts';
import { SharedValue } from '../calls/shared-value.ts';
import { calls } from '../calls/table.ts';
import {
  heardDatacenters,
  heardKey,
  unconfirmedDatacenters,
  type DatacenterProgress,
} from '../ports/heard-datacenters.ts';
import { isFinished, isFinishedWithSessions, lastingSkips } from '../ports/is-over.ts';
import type { PartContext } from '../ports/parts.ts';

/** How often the WAN pool is looked at, and how often a datacenter is called although nothing has changed in this one. */
const [lookMs, callEveryMs] = [1000, 10_000];

/**
 * Keeps on disk how far the other datacenters have migrated, because a restart during a cut leaves the WAN pool empty. Two
 * datacenters exchange their progress after each step, and regularly. A gateway that was down gets the news from its own datacenter.
 */
export class OtherDatacenters {
  readonly #context: PartContext;
  readonly #shared: SharedValue<readonly DatacenterProgress[]>;
  readonly #task: Task;
  readonly #storing = new Slots(1);
  /** By the datacenters that were in the WAN pool at the last look: when to call each. */
  readonly #dueMs = new Map<string, number>();
  #hasFinished = false;
  #stopWaking = (): void => undefined;

  constructor(context: PartContext) {
    const { gateway } = context;
    this.#context = context;
    this.#task = new Task(gateway.clock, { round: () => this.#look(), retryMs: lookMs });
    this.#shared = new SharedValue(gateway, {
      call: calls.heardDatacenters,
      read: () => heardDatacenters(gateway.view),
      merge: async (theirs) => {
        await this.store(theirs);
      },
    });
    serve(gateway, calls.datacenterProgress, async (theirs) => {
      await this.#hear(theirs);
      return this.own();
    });
  }

  start(): void {
    this.#shared.start();
    this.#task.start();
    this.#stopWaking = this.#context.phases.onChange(() => {
      for (const name of this.#dueMs.keys()) this.#dueMs.set(name, 0);
      this.#task.wake();
    });
  }

  stop(): void {
    this.#stopWaking();
    this.#shared.stop();
    void this.#task.stop();
  }

  own(): DatacenterProgress {
    const { view, datacenter } = this.#context.gateway;
    const rules = clientRules(this.#context.phases.rules);
    const source = migrationSource(view);
    const isImported = source !== undefined && getAcl(view, 'bootstrap', '')?.value.accessorId === '';
    return {
      name: datacenter,
      cutover: {
        isMade:
          rules.length === 0
            ? this.#context.consul === undefined
            : rules.some(({ phase }) => authorityOf(phase) === 'here'),
        // Tombstones count, or forgetting a rule would lower the stamp.
        stamp: Math.max(0, ...Array.from(view.range(Kind.migration, '', undefined), ({ stamp }) => stamp)),
      },
      acls: {
        state: isImported ? 'imported' : source?.aclPause === undefined ? 'consul' : 'paused',
        stamp: view.get(Kind.migration, sourceKey)?.stamp ?? 0,
      },
      isGone: false,
      isDone: rules.length === 0 ? this.#context.consul === undefined : this.#isDone,
    };
  }

  /** Whether `migrate finish` would succeed in this datacenter. The sessions are searched only until it first does. */
  get #isDone(): boolean {
    if (lastingSkips(this.#context.phases.rules).length > 0 || !isFinished(this.#context)) return false;
    return (this.#hasFinished ||= isFinishedWithSessions(this.#context));
  }

  /** Exchanges the progress with a datacenter now. If that fails, what was heard last stands. */
  async refresh(name: string): Promise<void> {
    const theirs = await askOtherDatacenter(
      this.#context.gateway,
      name,
      calls.datacenterProgress,
      this.own(),
    ).catch(() => undefined);
    if (theirs !== undefined) await this.#hear(theirs);
  }

  /** Resolves once the news is on disk, with whether any of it was new. */
  async store(news: readonly DatacenterProgress[]): Promise<boolean> {
    const { gateway } = this.#context;
    const isNew = await this.#storing.run(async () => {
      const before = heardDatacenters(gateway.view);
      const all = new Map(before.map((each) => [each.name, each]));
      const joined = gateway.wan?.datacenters() ?? [];
      for (const each of news) all.set(each.name, merged(all.get(each.name) ?? each, each, joined));
      const value = encode([...all.values()]);
      if (bytesEqual(value, encode(before))) return false;
      const puts = [{ kind: Kind.sharedValue, key: heardKey, value }];
      await gateway.propose({ kind: 'local', puts, deletes: [], catalog: [] });
      return true;
    });
    return isNew === true;
  }

  async #hear(theirs: DatacenterProgress): Promise<void> {
    if (await this.store([theirs])) void this.#shared.exchange();
  }

  async #look(): Promise<number> {
    const { wan, view, clock } = this.#context.gateway;
    const { server } = this.#context.settings;
    if ((wan ?? server) === undefined || this.#context.phases.rules.length === 0) return Infinity;
    const joined = wan?.datacenters() ?? [];
    server?.recordUnneeded(this.#isDone && unconfirmedDatacenters(view, joined).length === 0);
    for (const name of joined) {
      if (clock.monoMs() < (this.#dueMs.get(name) ?? 0)) continue;
      this.#dueMs.set(name, clock.monoMs() + callEveryMs);
      void this.refresh(name);
    }
    for (const each of heardDatacenters(view))
      if (!joined.includes(each.name) && this.#dueMs.delete(each.name))
        await this.#hear({ ...each, isGone: true });
    return lookMs;
  }
}

/** A gateway that is behind its own datacenter must not undo what another one has said. */
function merged(
  existing: DatacenterProgress,
  told: DatacenterProgress,
  joined: readonly string[],
): DatacenterProgress {
  // The import does not change the stamp.
  const hasNewerAcls =
    told.acls.state === 'imported'
      ? told.acls.stamp >= existing.acls.stamp
      : told.acls.stamp > existing.acls.stamp;
  return {
    name: existing.name,
    cutover: told.cutover.stamp >= existing.cutover.stamp ? told.cutover : existing.cutover,
    acls: hasNewerAcls ? told.acls : existing.acls,
    isGone: (existing.isGone || told.isGone) && !joined.includes(existing.name),
    // The last session leaves Consul without a new stamp.
    isDone: [existing, told].some(
      ({ isDone, cutover }) =>
        isDone === true && cutover.stamp >= Math.max(existing.cutover.stamp, told.cutover.stamp),
    ),
  };
}
