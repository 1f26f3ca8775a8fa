import type { Logger } from '../../src/kernel/logger.ts';
import { attachedHealth, highestGeneration, rowsOfNode } from '../../src/state/catalog/attached-nodes.ts';
import { checkValue, getNode } from '../../src/state/catalog/catalog.ts';
import { catalogKey } from '../../src/state/catalog/key.ts';
import { generationOf, isGatewayVersion } from '../../src/state/catalog/own-node-version.ts';
import type { Propose } from '../../src/state/command.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { Row, RowView } from '../../src/state/store.ts';
import { deadHealth } from '../agent/own-catalog-entries.ts';
import type { CheckValue } from '../../src/state/values.ts';

export interface KnownGateway {
  readonly isLive: boolean;
  readonly region: string;
  /** Changes with each start. */
  readonly process: string | undefined;
}

export interface StrandedHostsOptions {
  readonly view: RowView;
  readonly propose: Propose;
  /** Node id of the gateway that logged a row. */
  readonly writerOf: (row: Row) => string | undefined;
  /** By node id, this one included. */
  readonly gateways: () => ReadonlyMap<string, KnownGateway>;
  /** Whether this gateway owns the zone of external nodes. */
  readonly ownsCatalog: () => boolean;
  /** This gateway's. */
  readonly region: string;
  /** `reconnect_timeout`. */
  readonly criticalMsMax: number;
  /** See `allowedSilenceMs`. */
  readonly silenceMs: () => number;
  readonly monoMs: () => number;
  readonly fleetMs: () => number;
  readonly log: Logger;
}

/** How often nodes are looked at for removal. Rows without a node are removed when they are found twice. */
const sweepMs = 30_000;

/**
 * Looks after the nodes of light agents for which no gateway speaks. When a gateway has been down for `silenceMs`, the nodes that it
 * still has are shown as critical, by a local serfHealth: hosts that are alive have moved by then. The owner of the zone of external
 * nodes also removes nodes that stay critical, and rows that a late write has left without their node.
 */
export class StrandedHosts {
  readonly #options: StrandedHostsOptions;
  /** Catalog keys of nodes, by the node id of their gateway. */
  readonly #hosts = new Map<string, Set<string>>();
  readonly #gatewayOf = new Map<string, string>();
  readonly #downSinceMs = new Map<string, number>();
  /** Gateways that have been down for long enough. */
  readonly #failed = new Map<string, { process: string | undefined; generations: Map<string, number> }>();
  /** Hosts whose failed gateway has returned as a new process, with the generation of the attachment that ended with the old one. */
  readonly #detached = new Map<string, number>();
  /** Hosts that have attached to a gateway which counts as failed, with the time at which that was seen. */
  readonly #newcomers = new Map<string, number>();
  /** Nodes that are gone and still have rows, with the number of sweeps that found them so. */
  readonly #orphans = new Map<string, number>();
  /** Critical hosts of this region that have `advertise_reconnect_timeout`. */
  readonly #expiring = new Set<string>();
  #sweptMs: number;

  constructor(options: StrandedHostsOptions) {
    this.#options = options;
    this.#sweptMs = options.monoMs();
  }

  /** The number of light agents in the datacenter. */
  get size(): number {
    return this.#gatewayOf.size;
  }

  get keys(): readonly string[] {
    return [...this.#gatewayOf.keys()];
  }

  /** To be called after each commit that changed rows of a node, and at the start for each node that has rows. */
  nodeChanged(key: string): void {
    const { view, writerOf } = this.#options;
    const health = attachedHealth(view, key);
    const gateway = health && (writerOf(health) ?? '');
    const before = this.#gatewayOf.get(key);
    if (before !== gateway && before !== undefined) {
      this.#hosts.get(before)?.delete(key);
      this.#gatewayOf.delete(key);
      // The hosts of that gateway are still moving, so the time of the others begins again.
      if (this.#downSinceMs.has(before) && gateway !== undefined)
        this.#downSinceMs.set(before, this.#options.monoMs());
    }
    if (gateway !== undefined) {
      this.#hosts.set(gateway, (this.#hosts.get(gateway) ?? new Set()).add(key));
      this.#gatewayOf.set(key, gateway);
      this.#show(key, gateway);
    }
    const isOfRegion = health !== undefined && checkValue(health).reconnect?.region === this.#options.region;
    if (isOfRegion && checkValue(health).status === 'critical') this.#expiring.add(key);
    else this.#expiring.delete(key);
    if (!isOrphaned(view, key)) this.#orphans.delete(key);
    else if (!this.#orphans.has(key)) this.#orphans.set(key, 0);
  }

  /** To be called every `tickMs`. A gateway that `isCutOff` takes no other gateway for failed. */
  tick(isCutOff: boolean): void {
    const nowMs = this.#options.monoMs();
    const known = this.#hosts.size === 0 ? undefined : this.#options.gateways();
    for (const [gateway, keys] of this.#hosts) {
      const { isLive = false, process } = known?.get(gateway) ?? {};
      if (keys.size === 0 || isLive) {
        if (!this.#downSinceMs.delete(gateway) && keys.size > 0) continue;
        const failed = this.#failed.get(gateway);
        if (failed?.process !== undefined && failed.process !== process)
          for (const [key, generation] of failed.generations)
            if (keys.has(key)) this.#detached.set(key, generation);
        this.#failed.delete(gateway);
        if (keys.size === 0) this.#hosts.delete(gateway);
      } else {
        const sinceMs = isCutOff ? nowMs : (this.#downSinceMs.get(gateway) ?? nowMs);
        this.#downSinceMs.set(gateway, sinceMs);
        if (nowMs - sinceMs < this.#options.silenceMs() || this.#failed.has(gateway)) continue;
        const generations = new Map(
          [...keys].map((key) => [key, highestGeneration(rowsOfNode(this.#options.view, key))]),
        );
        this.#failed.set(gateway, { process, generations });
        this.#options.log.warn(
          { gateway, nodes: keys.size },
          'The light agents of a failed gateway are critical',
        );
      }
      for (const key of keys) this.#show(key, gateway);
    }
    for (const key of this.#newcomers.keys()) {
      if (this.#gatewayOf.has(key)) this.nodeChanged(key);
      else this.#newcomers.delete(key);
    }
    if (nowMs - this.#sweptMs < sweepMs) return;
    this.#sweptMs = nowMs;
    if (!isCutOff) this.#expire();
    if (this.#options.ownsCatalog()) this.#sweep();
  }

  /** Removes a node that is critical. Undefined: the host is alive. */
  forceLeave(node: string): Promise<void> | undefined {
    const key = catalogKey(node);
    return criticalHealth(this.#options.view, key) && this.#remove(key);
  }

  #show(key: string, gateway: string): void {
    const { view, propose, gateways } = this.#options;
    const health = attachedHealth(view, key);
    const shown = view.get(Kind.memberHealth, catalogKey(key, 'serfHealth'));
    if (health === undefined) return;
    const { node } = checkValue(health);
    const generation = generationOf(health);
    if (this.#detached.get(key) === generation && checkValue(health).status !== 'critical') {
      // A host that is alive would have attached again. Without this the node would pass until its gateway has waited for it.
      return propose(
        { kind: 'attached-node', op: 'fail', generation, health: failedHealth(health) },
        () => {},
      );
    }
    this.#detached.delete(key);
    if (!shown?.value) {
      if (this.#isStranded(key, gateway, generation))
        propose({ kind: 'member-health', node, check: deadHealth(node) }, () => {});
    } else if (
      checkValue(shown).status === 'critical' &&
      !this.#failed.has(gateway) &&
      gateways().get(gateway)?.isLive === true
    ) {
      propose({ kind: 'member-health', node, check: undefined }, () => {});
    }
  }

  /** A host can reach a restarted gateway before membership does, so a new attachment gets the usual time. */
  #isStranded(key: string, gateway: string, generation: number): boolean {
    const failed = this.#failed.get(gateway);
    const nowMs = this.#options.monoMs();
    const sinceMs = this.#newcomers.get(key) ?? nowMs;
    const isNew =
      failed !== undefined &&
      failed.generations.get(key) !== generation &&
      nowMs - sinceMs < this.#options.silenceMs();
    if (isNew) this.#newcomers.set(key, sinceMs);
    else this.#newcomers.delete(key);
    return failed !== undefined && !isNew;
  }

  /**
   * Applies `advertise_reconnect_timeout`. Both this gateway and the host's last one must be in the host's region: from any other
   * region, a cut looks like the host's death. So does a cut from the host's gateway, and only that gateway's verdict counts.
   */
  #expire(): void {
    const { view, fleetMs, gateways, region, log } = this.#options;
    const known = gateways();
    for (const key of this.#expiring) {
      const health = attachedHealth(view, key);
      if (health === undefined || checkValue(health).status !== 'critical') continue;
      if (known.get(this.#gatewayOf.get(key) ?? '')?.region !== region) continue;
      if (fleetMs() - health.stamp / 1000 < (advertisedMs(view, key) ?? Infinity)) continue;
      log.info(
        { node: checkValue(health).node },
        'Deregistered a light agent that was critical for advertise_reconnect_timeout',
      );
      void this.#remove(key);
    }
  }

  #sweep(): void {
    const { view, fleetMs, criticalMsMax, log } = this.#options;
    for (const key of this.#gatewayOf.keys()) {
      const health = criticalHealth(view, key);
      if (
        health === undefined ||
        fleetMs() - health.stamp / 1000 < Math.max(criticalMsMax, advertisedMs(view, key) ?? 0)
      )
        continue;
      log.info(
        { node: checkValue(health).node },
        'Deregistered a light agent that was critical for reconnect_timeout',
      );
      void this.#remove(key);
    }
    for (const [key, found] of this.#orphans) {
      if (found === 0) this.#orphans.set(key, 1);
      else void this.#remove(key);
    }
  }

  #remove(node: string): Promise<void> {
    const { view, propose } = this.#options;
    const generation = highestGeneration(rowsOfNode(view, node).filter(isGatewayVersion));
    return new Promise((resolve) =>
      propose({ kind: 'attached-node', op: 'remove', node, generation }, () => resolve()),
    );
  }
}

/** The critical form of a host's serfHealth. The host keeps its secret. */
export function failedHealth(health: Row): CheckValue {
  const { node, secretDigest, reconnect, home, keepsNode, hasOwnName } = checkValue(health);
  return {
    ...deadHealth(node),
    ...(secretDigest !== undefined && { secretDigest }),
    ...(reconnect && { reconnect }),
    ...(home !== undefined && { home }),
    ...(keepsNode && { keepsNode }),
    ...(hasOwnName && { hasOwnName }),
  };
}

function advertisedMs(view: RowView, key: string): number | undefined {
  const health = attachedHealth(view, key);
  return health && checkValue(health).reconnect?.ms;
}

/** The serfHealth that clients see, if it is critical. */
function criticalHealth(view: RowView, key: string): Row | undefined {
  const local = view.get(Kind.memberHealth, catalogKey(key, 'serfHealth'));
  const shown = local?.value ? local : attachedHealth(view, key);
  return shown !== undefined && checkValue(shown).status === 'critical' ? shown : undefined;
}

function isOrphaned(view: RowView, key: string): boolean {
  if (getNode(view, key) !== undefined) return false;
  return rowsOfNode(view, key).some((row) => row.value !== null && isGatewayVersion(row));
}
