import type { GatewayPort } from '../../ports/gateway-port.ts';
import type { Redactor } from '../rules/redactor.ts';
import { SharedValue } from '../../calls/shared-value.ts';
import { otherLiveGateways } from '../../calls/calls.ts';
import { calls } from '../../calls/table.ts';

export interface DatedSecret {
  readonly secret: string;
  readonly madeMs: number;
}

/**
 * Gives all gateways one secret for redaction, so that a key has one hash in every report. Each pair of gateways exchanges
 * secrets when they meet, and both keep the older one. So the fleet converges whatever the order in which its gateways start
 * and join, and a new gateway does not change the secret of a running fleet.
 */
export class FleetSecret {
  readonly #gateway: GatewayPort;
  readonly #redactor: Redactor;
  readonly #onChanged: () => void;
  readonly #shared: SharedValue<DatedSecret>;
  /** Node ids of the gateways with which the present secret was exchanged. */
  readonly #met = new Set<string>();
  #own: DatedSecret;
  /** The present secret was made by this process. */
  #isNew = true;

  constructor(gateway: GatewayPort, redactor: Redactor, onChanged: () => void) {
    this.#gateway = gateway;
    this.#redactor = redactor;
    this.#onChanged = onChanged;
    this.#own = { secret: Buffer.from(redactor.secret).toString('hex'), madeMs: gateway.clock.fleetMs() };
    // Only gateways can call this, and they have the keys themselves. So the secret hides nothing from them.
    this.#shared = new SharedValue<DatedSecret>(gateway, {
      call: calls.evidenceSecret,
      read: () => this.#own,
      merge: ({ secret, madeMs }, repliedBy) => {
        this.#offer({ secret, madeMs });
        if (repliedBy !== undefined) this.#met.add(repliedBy.nodeId);
      },
    });
  }

  get own(): DatedSecret {
    return this.#own;
  }

  /** Goes on with the secret of an earlier process, whatever the clock says, unless another gateway has an older one. */
  restore(saved: DatedSecret): void {
    if (this.#isNew) this.#take(saved);
    else this.#offer(saved);
  }

  /** Takes a secret if it is older than the present one, or as old and smaller. */
  #offer(other: DatedSecret): void {
    const { secret, madeMs } = this.#own;
    if (other.madeMs > madeMs || (other.madeMs === madeMs && other.secret >= secret)) return;
    this.#take(other);
  }

  #take(other: DatedSecret): void {
    this.#own = other;
    this.#isNew = false;
    this.#redactor.secret = Buffer.from(other.secret, 'hex');
    this.#met.clear();
    this.#onChanged();
  }

  /** Exchanges secrets with the live gateways that have not been met yet. Never rejects. */
  async exchange(): Promise<void> {
    await this.#shared.exchange(
      otherLiveGateways(this.#gateway).filter(({ nodeId }) => !this.#met.has(nodeId)),
    );
  }
}
