import { z } from 'zod';
import type { MigrationAnswer } from '../../compat/routes/grapevine/migration-port.ts';
import { inTime, until } from '../../src/kernel/clock.ts';
import { Task } from '../../src/kernel/task.ts';
import { getAcl } from '../../src/state/acl/values.ts';
import { aclPauseMsMax, authorityOf, clientRules } from '../../src/state/migration/phases.ts';
import { migrationSource, phaseRules } from '../../src/state/migration/rules.ts';
import { topic } from '../../src/state/topics.ts';
import { askAll, failuresOf, serve } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';

// The write pause of the ACLs, for their import.
//
// Promise: every change of the ACLs that a gateway has acknowledged is in force after the import.
//
// Mechanism: the pause is a field of a replicated register, whose owner also decides the import's last part. Gateways pause writes of
// ACLs while they have that field, also after a restart. `migrate finish` reads Consul for the last time once all have confirmed it.
//
//     owner:     pause on          last part, only within the pause     or: pause off
//     gateways:  pause, confirm    serve the paused writes themselves       forward the paused writes to Consul
//
// Invariant: no timer lets a gateway forward again, since the import may have succeeded. After 30 s it asks the owner to end the pause.

export const aclPauseRequest = z.strictObject({
  /** The pause to end. If omitted: one begins. */
  end: z.string().max(128).optional(),
  /** Only checks that every gateway could take part. */
  dryRun: z.boolean().default(false),
  /** Names of gateways that are not waited for. */
  without: z.array(z.string().max(256)).max(1000).default([]),
  /** Goes on although secondary datacenters have not confirmed the pause. */
  skipsSecondaries: z.boolean().default(false),
});

/** See ./global-acl-writes.ts. */
interface Secondaries {
  /** Global writes with `?dc=` to which Consul has not responded. */
  readonly forwardingToOtherDatacenters: number;
  confirm(without: readonly string[], waitMs: number): Promise<readonly string[]>;
}

/** How long the gateways get to receive the pause, and to finish the writes that are under way. */
const confirmMs = 10_000;
/** The same for the secondaries. A silent one that is skipped takes this much of the pause, and the margins of two calls. */
const confirmSecondariesMs = 3000;
const retryMs = 1000;

export class AclPause {
  readonly #gateway: GatewayPort;
  readonly #secondaries: Secondaries;
  readonly #task: Task;
  /** The pause that this replica has. */
  #pause:
    | {
        readonly id: string;
        readonly sinceMs: number;
        readonly over: Promise<void>;
        readonly end: () => void;
      }
    | undefined;
  #forwarding = 0;
  #stop = (): void => undefined;

  constructor(gateway: GatewayPort, secondaries: Secondaries) {
    this.#secondaries = secondaries;
    this.#gateway = gateway;
    this.#task = new Task(gateway.clock, { round: () => this.#endOverdue(), retryMs });
    serve(gateway, calls.aclsPaused, async ({ id, waitMs }) => {
      const isPaused = (): boolean =>
        id === '' ||
        (this.#pause?.id === id && this.#forwarding + secondaries.forwardingToOtherDatacenters === 0);
      if (!(await until(gateway.clock, isPaused, waitMs)))
        throw new Error(
          this.#pause?.id === id
            ? 'Consul has not responded to its last writes of ACLs'
            : 'it has not received the pause',
        );
      // A zone's owner refuses a rollback from now on, but may have made one just before.
      if (clientRules(phaseRules(gateway.view)).some(({ phase }) => authorityOf(phase) === 'source'))
        throw new Error('it has a rule that is not cut over');
      return {};
    });
  }

  start(): void {
    this.#stop = this.#gateway.onCommit((touched) => {
      if (touched.has(topic.migration) || touched.has(topic.acl)) this.#look();
    });
    this.#look();
    this.#task.start();
  }

  async stop(): Promise<void> {
    this.#stop();
    await this.#task.stop();
  }

  /** Resolves to true when the pause is over, and to false if that takes too long. Undefined: writes are not paused. */
  wait(): Promise<boolean> | undefined {
    const over = this.#pause?.over.then(() => true);
    return (
      over && inTime(this.#gateway.clock, aclPauseMsMax + confirmMs, over).then((isOver) => isOver === true)
    );
  }

  /** Counts a write that is forwarded to Consul, until its response. */
  async forwarded<T>(reply: Promise<T>): Promise<T> {
    this.#forwarding += 1;
    return reply.finally(() => (this.#forwarding -= 1));
  }

  /** Responds with the id of a new pause once all gateways pause writes, or with null if they forward none anyway. */
  async execute({
    end,
    dryRun,
    without,
    skipsSecondaries,
  }: z.infer<typeof aclPauseRequest>): Promise<MigrationAnswer> {
    const gateway = this.#gateway;
    const none = { status: 200, body: { id: null } };
    if (end !== undefined) return (await this.#propose(end, false)) ?? none;
    if (phaseRules(gateway.view).length === 0 || migrationSource(gateway.view) === undefined) return none;
    const confirmSecondaries = async (): Promise<MigrationAnswer | undefined> => {
      const unconfirmed = await this.#secondaries.confirm(without, confirmSecondariesMs);
      return unconfirmed.length === 0 || skipsSecondaries
        ? undefined
        : { status: 409, body: { unconfirmed } };
    };
    // The gateways are asked first, so that a dry run finds one that is down, and no pause begins in vain.
    const unable =
      (await this.#confirm('', without)) ?? (skipsSecondaries ? undefined : await confirmSecondaries());
    if (unable !== undefined || dryRun) return unable ?? none;
    const id = `${gateway.nodeId}:${gateway.clock.fleetMs()}:${gateway.random()}`;
    const problem =
      (await this.#propose(id, true)) ?? (await this.#confirm(id, without)) ?? (await confirmSecondaries());
    if (problem === undefined) return { status: 200, body: { id } };
    await this.#propose(id, false);
    return problem;
  }

  async #confirm(id: string, without: readonly string[]): Promise<MigrationAnswer | undefined> {
    const members = this.#gateway.gateways().filter(({ nodeName }) => !without.includes(nodeName));
    const answers = await askAll(this.#gateway, members, calls.aclsPaused, { id, waitMs: confirmMs });
    const failures = failuresOf(answers).map(({ why }) => why);
    const remedy =
      'Start that gateway, remove it with "grapevine force-leave", or give "grapevine migrate finish" its name with -without';
    return failures.length === 0
      ? undefined
      : { status: 409, body: `not every gateway holds writes of ACLs: ${failures.join('; ')}. ${remedy}` };
  }

  async #propose(id: string, isOn: boolean): Promise<MigrationAnswer | undefined> {
    const outcome = await this.#gateway.propose({ kind: 'migration-acl-pause', id, isOn });
    if (outcome.kind === 'migration') return undefined;
    return {
      status: 409,
      body: 'message' in outcome ? outcome.message : 'the owner of the root zone cannot be reached',
    };
  }

  #look(): void {
    const { view, clock } = this.#gateway;
    const id = getAcl(view, 'bootstrap', '') === undefined ? migrationSource(view)?.aclPause?.id : undefined;
    if (id === this.#pause?.id) return;
    this.#pause?.end();
    let end = (): void => undefined;
    const over = new Promise<void>((resolve) => (end = resolve));
    this.#pause = id === undefined ? undefined : { id, sinceMs: clock.monoMs(), over, end };
    this.#task.wake();
  }

  /** The command that began the pause may have died. */
  async #endOverdue(): Promise<number> {
    if (this.#pause === undefined) return Infinity;
    const leftMs = this.#pause.sinceMs + aclPauseMsMax - this.#gateway.clock.monoMs();
    if (leftMs > 0) return leftMs;
    await this.#propose(this.#pause.id, false);
    return retryMs;
  }
}
