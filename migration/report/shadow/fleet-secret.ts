import { z } from 'zod';
import type { GatewayPort } from '../../ports/gateway-port.ts';
import type { Redactor } from '../rules/redactor.ts';

/** Earlier releases do not date their secret, and never change it: it counts as the oldest. */
const secretSchema = z.object({ secret: z.string().regex(/^[0-9a-f]{64}$/), madeMs: z.number().default(0) });
export type DatedSecret = z.infer<typeof secretSchema>;

const topic = 'evidence-secret';
const waitMs = 2_000;

/**
 * Gives all gateways one secret for redaction, so that a key has one hash in every report. Each pair of gateways exchanges
 * secrets when they meet, and both keep the older one. So the fleet converges whatever the order in which its gateways start
 * and join, and a new gateway does not change the secret of a running fleet.
 */
export class FleetSecret {
  readonly #gateway: GatewayPort;
  readonly #redactor: Redactor;
  readonly #onChanged: () => void;
  /** Node ids of the gateways with which the present secret was exchanged. */
  readonly #met = new Set<string>();
  #own: DatedSecret;
  /** The present secret was made by this process. */
  #isNew = true;

  constructor(gateway: GatewayPort, redactor: Redactor, onChanged: () => void) {
    this.#gateway = gateway;
    this.#redactor = redactor;
    this.#onChanged = onChanged;
    this.#own = { secret: Buffer.from(redactor.secret).toString('hex'), madeMs: gateway.clock.now() };
    // Gateways that may ask hold the keys themselves: the secret hides nothing from them.
    gateway.serve(topic, (body) => {
      const told = secretSchema.safeParse(body);
      if (told.success) this.#offer(told.data);
      // Earlier releases require `settled`.
      return Promise.resolve({ ...this.#own, settled: true });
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
    const gateway = this.#gateway;
    const strangers = gateway
      .gateways()
      .filter(({ alive, nodeId }) => alive && nodeId !== gateway.nodeId && !this.#met.has(nodeId));
    await Promise.all(
      strangers.map(async ({ nodeId, nodeName }) => {
        const reply = await gateway.call(nodeName, topic, this.#own, waitMs).catch(() => undefined);
        const told = secretSchema.safeParse(reply);
        if (!told.success) return;
        this.#offer(told.data);
        this.#met.add(nodeId);
      }),
    );
  }
}
