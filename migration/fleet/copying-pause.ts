import type { GatewayPort } from '../ports/gateway-port.ts';
import type { ReplicationControl } from '../ports/parts.ts';
import { NewestValue } from './newest-value.ts';
import type { ReplyOf } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';

/** Whether replication from Consul is paused. Every gateway stores this, since any of them may be the next copier. */
export class CopyingPause {
  readonly #gateway: GatewayPort;
  readonly #replication: Pick<ReplicationControl, 'pause' | 'resume'> | undefined;
  readonly #newest: NewestValue<NonNullable<ReplyOf<typeof calls.replicationPause>>>;

  constructor(gateway: GatewayPort, replication: Pick<ReplicationControl, 'pause' | 'resume'> | undefined) {
    this.#gateway = gateway;
    this.#replication = replication;
    this.#newest = new NewestValue(gateway, {
      key: 'pause',
      call: calls.replicationPause,
      onNew: ({ reason }) => this.#apply(reason),
    });
  }

  /** `reason`: null ends the pause. Returns the names of live gateways that could not be told. */
  set(reason: string | null): Promise<readonly string[]> {
    // The clock of the gateway that set the value before may be ahead.
    const atMs = Math.max(this.#gateway.clock.fleetMs(), (this.#newest.last()?.atMs ?? 0) + 1);
    return this.#newest.set({ atMs, reason });
  }

  start(): void {
    const reason = this.#newest.last()?.reason ?? null;
    if (reason !== null) this.#apply(reason);
    this.#newest.start();
  }

  stop(): void {
    this.#newest.stop();
  }

  #apply(reason: string | null): void {
    if (reason === null) this.#gateway.log.info({}, 'replication from Consul is resumed');
    else this.#gateway.log.info({ reason }, 'replication from Consul is paused');
    if (reason === null) this.#replication?.resume();
    else this.#replication?.pause(reason);
  }
}
