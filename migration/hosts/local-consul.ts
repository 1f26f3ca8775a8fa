import { inTime } from '../../src/kernel/clock.ts';
import { Task } from '../../src/kernel/task.ts';
import { getAcl } from '../../src/state/acl/values.ts';
import { authorityOf } from '../../src/state/migration/phases.ts';
import { serve } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';
import { isServing, probePath } from '../consul/http/address-health.ts';
import { decodeObject } from '../consul/read/decode.ts';
import { isFinishedWithSessions, isOver, ownsData } from '../ports/is-over.ts';
import type { ConsulContext, MigrationPart } from '../ports/parts.ts';
import { followsConsul, type SwappedServer } from '../ports/swapped-server.ts';
import type { PartsStatus } from '../status.ts';

const probeMs = 1000;
/** A restart of Consul is shorter, and requests wait for its end. */
const downMs = 4000;

/** Watches the Consul server that shares this gateway's machine, and says when the gateway is done with it. */
export class LocalConsul implements MigrationPart<PartsStatus['server']> {
  readonly #context: ConsulContext;
  readonly #server: SwappedServer;
  readonly #probing: Task;
  /** It waits for no probe: `migrate finish` says right after its last step that Consul can be turned off. */
  readonly #leaving: Task;
  #stopListening: (() => void) | undefined;
  #servedMs: number;
  #isServing = false;
  /** Probes that have failed in a row. A single one may have failed because this gateway stalled. */
  #misses = 0;

  constructor(context: ConsulContext, server: SwappedServer) {
    this.#context = context;
    this.#server = server;
    this.#servedMs = context.gateway.clock.monoMs();
    this.#probing = new Task(context.gateway.clock, { round: () => this.#probe(), retryMs: probeMs });
    this.#leaving = new Task(context.gateway.clock, { round: async () => this.#leave(), retryMs: probeMs });
    serve(context.gateway, calls.swappedServer, async () => ({
      hasPorts: server.state === 'swapped' || !followsConsul(server.state),
      differing: await this.#differing(),
    }));
  }

  /** Whether this gateway needs its Consul, and cannot use it. */
  get isDown(): boolean {
    const silentMs = this.#context.gateway.clock.monoMs() - this.#servedMs;
    return this.#misses > 1 && silentMs > downMs && followsConsul(this.#server.state);
  }

  start(): void {
    this.#stopListening = this.#context.phases.onChange(this.#leaving.wake);
    this.#leaving.start();
    this.#probing.start();
  }

  async stop(): Promise<void> {
    this.#stopListening?.();
    await Promise.all([this.#leaving.stop(), this.#probing.stop()]);
  }

  status(): PartsStatus['server'] {
    return { state: this.#server.state, isConsulServing: this.#isServing, ...this.#server.machine };
  }

  #leave(): number {
    this.#server.recordOwnership(ownsData(this.#context.phases));
    if (followsConsul(this.#server.state) && this.#isIndependent) this.#server.advance('final');
    return followsConsul(this.#server.state) ? probeMs : Infinity;
  }

  async #probe(): Promise<number> {
    const { gateway, proxy } = this.#context;
    const over = new AbortController();
    const { responses } = proxy;
    const asked = proxy.ask({ method: 'GET', path: probePath, token: '', signal: over.signal });
    const answer = await inTime(gateway.clock, downMs / 2, asked);
    over.abort();
    // A Consul that is late with the probe, but responds to others, is only busy.
    if (answer !== undefined || proxy.responses === responses)
      this.#isServing = answer?.kind === 'answer' && isServing(answer.status, answer.body.toString());
    this.#misses = this.#isServing ? 0 : this.#misses + 1;
    if (this.#isServing) this.#servedMs = gateway.clock.monoMs();
    if (answer?.kind !== 'unsent' || answer.why !== 'ECONNREFUSED' || !isFinishedWithSessions(this.#context))
      return probeMs;
    this.#server.advance('consul-off');
    return Infinity;
  }

  /** Until sessions leave Consul, they depend on the checks of its agent. After the import of ACLs that agent lacks new tokens. */
  get #isIndependent(): boolean {
    const { gateway, phases } = this.#context;
    const ownsCatalog = authorityOf(phases.catalog?.phase ?? 'passthrough') === 'here';
    return isOver(phases) || (ownsCatalog && getAcl(gateway.view, 'bootstrap', '') !== undefined);
  }

  /** The IDs of the services and checks that only one of the two agents runs. */
  async #differing(): Promise<string[]> {
    const differing: string[] = [];
    for (const kind of ['services', 'checks'] as const) {
      const answer = await this.#context.consul.forClient.ask({ method: 'GET', path: `/v1/agent/${kind}` });
      const listed =
        answer.kind === 'answer' && answer.status === 200 && decodeObject(answer.body.toString());
      if (listed === false || !listed.ok) throw new Error(`its Consul does not list its ${kind}`);
      const [there, here] = [Object.keys(listed.value ?? {}), this.#server.registered()[kind]];
      differing.push(
        ...there.filter((id) => !here.includes(id)),
        ...here.filter((id) => !there.includes(id)),
      );
    }
    return differing;
  }
}
