import { SessionRenewals } from '../../../compat/fleet/session-renewals.ts';
import type { Command } from '../../../src/state/command.ts';
import { register } from '../../node/machine.ts';
import type { Fleet } from './fleet.ts';
import type { SimGateway } from './gateway.ts';
import type { Rng } from './rng.ts';

/** A session lasts for twice its TTL. Clients count on that here, less what clocks may drift. */
const [ttl, leaseMs] = ['1s', 1990];
const tryEveryMs = 400;
/** No gateway's: a session ends at once when its node leaves. */
const node = 'lock-host';

interface Contender {
  readonly id: string;
  /** Its session lasts at least until then. */
  untilMs: number;
  /** Since when it has the lock. */
  sinceMs?: number;
  hasEnded: boolean;
}

/**
 * Two clients at a time compete for one lock, as Patroni does, and send each request to any gateway, as through a load balancer.
 * A client acts as the holder for as long as its last renewal lasts. No two may do so at once.
 */
export class Leases {
  readonly #fleet: Fleet;
  readonly #rng: Rng;
  readonly #processes = new Map<SimGateway, { readonly run: number; readonly renewals: SessionRenewals }>();
  readonly #holders: Contender[] = [];
  #prefix = '';
  /** As before there was a group. When that ends, they hand their sessions over. */
  #gatewaysKeepSessions = false;

  constructor(fleet: Fleet, rng: Rng) {
    this.#fleet = fleet;
    this.#rng = rng;
  }

  /** A migration has elections of its own. */
  get isOn(): boolean {
    const { plan } = this.#fleet;
    return plan.groupSize > 0 && plan.lentZones === 0;
  }

  /** How many clients have held the lock. */
  get count(): number {
    return this.#holders.length;
  }

  /** Gives a gateway's process its real renewals. */
  started(gateway: SimGateway, rng: Rng): void {
    if (!this.isOn) return;
    const { time } = this.#fleet.migration;
    const { process, store, run } = gateway;
    const life = { gateway, run, rng };
    const renewals = new SessionRenewals(process, store);
    const { groups } = process.machine;
    const forSessions = groups.forSessions.bind(groups);
    groups.forSessions = () => (this.#gatewaysKeepSessions ? undefined : forSessions());
    this.#processes.set(gateway, { run, renewals });
    gateway.enter = (work) => time.run(life, work);
    process.services.renewSession = (id) => renewals.renewForPeer(id);
  }

  begin(): void {
    if (!this.isOn) return;
    this.#prefix = this.#fleet.plan.zones > 0 && this.#rng.chance(0.5) ? 'zone-0/' : '';
    this.#command(register(node), () => {});
    if (this.#rng.chance(0.4)) this.#changeKeepers();
    this.#create();
    this.#create();
  }

  #changeKeepers(): void {
    const fleet = this.#fleet;
    this.#gatewaysKeepSessions = !this.#gatewaysKeepSessions && !fleet.isHealing;
    for (const { machine } of fleet.up) machine?.groups.fleetChanged();
    if (!fleet.isHealing) fleet.queue.after(this.#rng.range(500, 4000), () => this.#changeKeepers());
  }

  problems(): readonly string[] {
    if (this.#fleet.excuses.covers(this.#prefix)) return [];
    const overlap = (a: Contender, b: Contender): number =>
      Math.min(a.untilMs, b.untilMs) - Math.max(a.sinceMs ?? Infinity, b.sinceMs ?? Infinity);
    return this.#holders.flatMap((a, i) =>
      this.#holders
        .slice(0, i)
        .filter((b) => overlap(a, b) > 0)
        .map((b) => `a lock had two holders: ${JSON.stringify(b)} and ${JSON.stringify(a)}`),
    );
  }

  #create(): void {
    const rng = this.#rng;
    const id = `${rng.hex(8)}-${rng.hex(4)}-4${rng.hex(3)}-8${rng.hex(3)}-${rng.hex(12)}`;
    const { nowMs } = this.#fleet;
    const contender = { id, untilMs: nowMs + leaseMs, hasEnded: false };
    const checks = { nodeChecks: [], serviceChecks: [] };
    const session = {
      id,
      name: '',
      node,
      lockDelayNs: 0,
      behavior: 'release',
      ttl,
      ...checks,
    } as const;
    this.#command({ kind: 'session-create', session }, () => {});
    this.#every(contender, nowMs + rng.range(2000, 12_000));
  }

  /** At `diesMs` the client stops without a word. */
  #every(contender: Contender, diesMs: number): void {
    const fleet = this.#fleet;
    fleet.queue.after(this.#rng.range(0.5, 1.5) * tryEveryMs, () => {
      if (fleet.isHealing) return;
      if (contender.hasEnded || fleet.nowMs > diesMs) return this.#create();
      this.#renew(contender);
      if (contender.sinceMs === undefined) this.#acquire(contender);
      return this.#every(contender, diesMs);
    });
  }

  #acquire(contender: Contender): void {
    const mode = { kind: 'acquire', session: contender.id } as const;
    const key = `${this.#prefix}leader-lock`;
    this.#command({ kind: 'kv-put', key, flags: 0n, value: new Uint8Array(), mode }, () => {
      if (contender.sinceMs !== undefined) return;
      contender.sinceMs = this.#fleet.nowMs;
      this.#holders.push(contender);
      this.#fleet.log(`${contender.id} holds ${key}`);
    });
  }

  #renew(contender: Contender): void {
    const fleet = this.#fleet;
    const gateway = this.#rng.pick(fleet.gateways);
    const process = this.#processes.get(gateway);
    const { id } = contender;
    const sentMs = fleet.nowMs;
    gateway.whenAwake(async () => {
      const renewed = (await process?.renewals.find(id)) ?? (await process?.renewals.renew(id));
      if (gateway.run !== process?.run) return;
      fleet.log(`${gateway.name} renews ${id}: ${JSON.stringify(renewed)}`);
      if (renewed === true) contender.untilMs = Math.max(contender.untilMs, sentMs + leaseMs);
      contender.hasEnded ||= renewed === false;
    });
  }

  #command(command: Command, applied: () => void): void {
    const { clients, gateways } = this.#fleet;
    clients.command(
      this.#rng.pick(gateways),
      command,
      (outcome) => outcome.kind === 'kv' && outcome.applied && applied(),
    );
  }
}
