import type { GatewayMember, GatewayPort } from '../ports/gateway-port.ts';
import type { Copier } from '../ports/parts.ts';

/** Undefined: that gateway has not been asked yet. */
type HasSource = (nodeId: string) => boolean | undefined;

/**
 * Chooses the *copier*, the gateway that replicates from Consul. It is the owner of the root zone (or its leader) if that is
 * alive and has `migration.source`, and otherwise the first such gateway by name. Gateways choose without agreement, because two
 * copiers at once do no harm.
 */
export class CopierChoice implements Copier {
  readonly #gateway: GatewayPort;
  readonly #hasSource: HasSource;
  readonly #listeners = new Set<() => void>();
  #chosen: GatewayMember | undefined;
  isProvisional = false;

  constructor(gateway: GatewayPort, hasSource: HasSource) {
    this.#gateway = gateway;
    this.#hasSource = hasSource;
  }

  get isThisGateway(): boolean {
    return this.#chosen?.nodeId === this.#gateway.nodeId;
  }

  get nodeName(): string | undefined {
    return this.#chosen?.nodeName;
  }

  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Chooses anew: to be called when membership changed, or a gateway told whether it has `migration.source`. */
  choose(): void {
    const before = this.#chosen?.nodeId;
    this.#chosen = this.#first((nodeId) => this.#hasSource(nodeId) === true);
    const possible = this.#first((nodeId) => this.#hasSource(nodeId) !== false);
    this.isProvisional = possible?.nodeId !== this.#chosen?.nodeId;
    if (this.#chosen?.nodeId === before) return;
    for (const listener of this.#listeners) listener();
  }

  #first(isAble: (nodeId: string) => boolean): GatewayMember | undefined {
    const able = this.#gateway.gateways().filter(({ alive, nodeId }) => alive && isAble(nodeId));
    // During an election the choice stays as it is.
    const rootOwner = this.#gateway.ownerOf('') ?? this.#chosen?.nodeId;
    return (
      able.find(({ nodeId }) => nodeId === rootOwner) ??
      able.toSorted((a, b) => (a.nodeName < b.nodeName ? -1 : 1))[0]
    );
  }
}
