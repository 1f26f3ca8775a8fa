import type { StepReport } from '../../../migration/steps/step-coordinator.ts';
import { zoneOfKey } from '../../../src/state/zones/zones.ts';
import { isLive } from '../../../src/swim/member.ts';
import { phaseRules, PhaseTable } from '../../../src/state/migration/rules.ts';
import { authorityOf, phases, type Phase, type PhaseRule } from '../../../src/state/migration/phases.ts';
import { Leaders } from './leaders.ts';
import { MigrationClients } from './migration-clients.ts';
import { MigrationProcess } from './migration-process.ts';
import { readReplica } from './clients.ts';
import type { Fleet } from './fleet.ts';
import type { SimGateway } from './gateway.ts';
import { Moves, type StageBegun } from './moves.ts';
import type { Rng } from './rng.ts';
import { SharedKeys } from './shared-keys.ts';
import { SimSource } from './sim-source.ts';
import { SourceLinks } from './source-links.ts';
import { VirtualTime, type Life } from './virtual-time.ts';
import { openGates } from './gates.ts';
import { CatalogMigration } from './catalog-migration.ts';
import { mostGates } from '../../support/skips.ts';

const stepEveryMs = 150;
const pastEveryMs = 500;
const cutEveryMs = 5000;
const relayEveryMs = 400;
const lateMsMax = 5000;
/** After this time without an answer the operator goes on. */
const operatorPatienceMs = 5000;
const writePauseMsMax = 2000;

/**
 * A live migration of some prefixes from Consul, with the gateways' real code: an operator walks them through the
 * phases, to cutovers and back, while clients write through all gateways and others past them, links to Consul are cut, and
 * late relays of old values arrive.
 */
export class Migration {
  readonly time: VirtualTime;
  readonly source: SimSource;
  readonly links: SourceLinks;
  readonly prefixes: readonly string[];
  readonly clients: MigrationClients;
  readonly leaders: Leaders;
  readonly shared: SharedKeys;
  readonly catalog: CatalogMigration;
  /** How often each kind of thing happened. */
  readonly counts = new Map<string, number>();
  /** Is told when a stage of a move begins. */
  onStage: (coordinator: SimGateway, begun: StageBegun) => void = () => {};
  readonly #fleet: Fleet;
  readonly #rng: Rng;
  readonly #moves: Moves;
  readonly #processes = new Map<SimGateway, MigrationProcess>();
  readonly #lives = new Map<SimGateway, Life>();
  /** Gateways that a step did not wait for, with its prefix: they may answer by the step before. */
  readonly #leftOut = new Set<string>();
  readonly #stageListeners: Migration['onStage'][] = [];
  #isRunning = false;

  constructor(fleet: Fleet, rng: Rng, prefixes: readonly string[]) {
    this.#fleet = fleet;
    this.#rng = rng;
    this.#moves = new Moves(fleet, rng.split('moves'));
    this.prefixes = prefixes;
    this.time = new VirtualTime(fleet.queue);
    this.source = new SimSource(fleet.queue);
    this.links = new SourceLinks({
      queue: fleet.queue,
      source: this.source,
      rng: rng.split('links'),
      gateways: fleet.gateways,
      lifeOf: (gateway) => this.#lives.get(gateway),
      enter: (life, work) => this.time.run(life, work),
    });
    this.clients = new MigrationClients(fleet, this, rng.split('clients'));
    this.leaders = new Leaders(fleet, this, rng.split('leaders'));
    this.shared = new SharedKeys(fleet);
    this.catalog = new CatalogMigration(fleet, rng.split('catalog'));
  }

  get isOn(): boolean {
    return this.prefixes.length > 0;
  }

  /** Whether `prepare` has done its work. */
  get isReady(): boolean {
    const [gateway] = this.#fleet.up;
    if (gateway === undefined) return true;
    return (
      this.prefixes.every((prefix) => this.phaseOf(gateway, prefix) === 'local-reads') &&
      !this.#isCatalogBehind(gateway)
    );
  }

  #isCatalogBehind(gateway: SimGateway): boolean {
    return this.#fleet.plan.migratesCatalog && this.catalog.phaseOf(gateway) !== 'local-reads';
  }

  /** Replaces what the program reaches of the machine. Answers how to put it back. */
  install(): () => void {
    if (!this.isOn) return () => {};
    const mends = [this.time.install(), this.links.install()];
    return () => {
      for (const mend of mends) mend();
    };
  }

  // ---- processes ----

  started(gateway: SimGateway, rng: Rng): void {
    if (!this.isOn) return;
    const life = { gateway, run: gateway.run, rng: rng.split('migration') };
    this.#lives.set(gateway, life);
    gateway.enter = (work) => this.time.run(life, work);
    const log = (fields: object, text: string): void => {
      this.#fleet.log(`${gateway.name} says: ${text} ${JSON.stringify(fields)}`);
      if (text === 'the authority moves' && (fields as StageBegun).of === 'kv')
        this.onStage(gateway, fields as StageBegun);
      if ('why' in fields && fields.why === 'a lock-delay runs') this.clients.wasCautious(gateway);
    };
    this.#processes.set(
      gateway,
      new MigrationProcess({
        life,
        time: this.time,
        log,
        onDefect: (error) => this.#fleet.observer.problem(`${gateway.name}: a route threw ${String(error)}`),
        writePauseMsMax,
        requestsPerSecondMax: this.#fleet.plan.requestsPerSecondMax,
        shadowPercent: this.#fleet.plan.shadowPercent,
        lagMsMax: this.#fleet.plan.lagMsMax ?? 60_000,
      }),
    );
  }

  /** The migration of a gateway; undefined while its process does not run. */
  process(gateway: SimGateway): MigrationProcess | undefined {
    const process = this.#processes.get(gateway);
    return process?.isOver === false ? process : undefined;
  }

  // ---- what happens ----

  /** Walks all prefixes to the phase before the cutover, before clients and faults begin. */
  prepare(): void {
    if (!this.isOn) return;
    const rng = this.#rng.split('prepare');
    const walk = (): void => {
      const [gateway] = this.#fleet.up;
      const prefix = this.prefixes.find((each) => gateway && this.phaseOf(gateway, each) !== 'local-reads');
      if (this.#isRunning || gateway === undefined) return;
      const next = (): void => this.#fleet.queue.after(rng.exponential(stepEveryMs), walk);
      if (prefix !== undefined) this.step(gateway, prefix, next);
      else if (this.#isCatalogBehind(gateway)) this.catalog.step(gateway, next);
    };
    walk();
  }

  /** Adds a listener to the stages of the random operator's moves. */
  watchStages(listener: Migration['onStage']): void {
    this.#stageListeners.push(listener);
  }

  begin(): void {
    if (!this.isOn) return;
    this.#isRunning = true;
    this.onStage = (coordinator, begun) => {
      for (const listener of this.#stageListeners) listener(coordinator, begun);
      this.shared.begun(begun);
      this.#moves.begun(coordinator, begun);
    };
    this.clients.begin();
    this.leaders.begin();
    if (this.#fleet.plan.sharesKeys === true) this.shared.begin();
    if (this.#fleet.plan.migratesCatalog) this.catalog.begin();
    const rng = this.#rng;
    this.#operate(rng.split('operator'));
    this.#every(pastEveryMs, rng.split('past'), (own) => this.#writePast(own));
    this.#every(relayEveryMs, rng.split('relays'), (own) => this.#relayLate(own));
    if (this.#fleet.plan.faults.length === 0) return;
    this.#every(cutEveryMs, rng.split('cuts'), (own) => {
      this.links.cut(own.pick(this.#fleet.gateways), own.exponential(1500));
      this.count('link to the source cut');
    });
  }

  /** Nothing new is started. */
  stop(): void {
    this.#isRunning = false;
    this.onStage = () => {};
    this.clients.stop();
    this.leaders.stop();
    this.shared.stop();
    this.catalog.stop();
    this.links.heal();
  }

  count(what: string): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + 1);
  }

  // ---- what is true ----

  /** The rule of a prefix as a gateway knows it. */
  ruleOf(gateway: SimGateway, prefix: string): PhaseRule | undefined {
    return new PhaseTable(phaseRules(gateway.store)).get('kv', prefix);
  }

  phaseOf(gateway: SimGateway, prefix: string): Phase {
    return this.ruleOf(gateway, prefix)?.phase ?? 'passthrough';
  }

  prefixOf(key: string): string | undefined {
    return this.prefixes.find((prefix) => key.startsWith(prefix));
  }

  /** A step does not wait for this gateway. */
  leaveOut(name: string, prefix: string): void {
    this.#leftOut.add(`${name} ${prefix}`);
  }

  /** Whether a gateway was left out of a step that it has not heard of yet. */
  isLeftOut(gateway: SimGateway, prefix: string): boolean {
    if (!this.#leftOut.has(`${gateway.name} ${prefix}`)) return false;
    const stepOf = (each: SimGateway): number => this.ruleOf(each, prefix)?.step ?? 0;
    return this.#fleet.up.some((each) => stepOf(each) > stepOf(gateway));
  }

  /** What a client reads of a key in the end; undefined: it is no key of the migration. */
  finalValue(gateway: SimGateway, key: string): { readonly value: string | null } | undefined {
    const prefix = this.prefixOf(key);
    if (prefix === undefined) return undefined;
    const isHere = authorityOf(this.phaseOf(gateway, prefix)) === 'here';
    return { value: isHere ? readReplica(gateway, key).value : this.source.get(key) };
  }

  /** Why the two sides are not equal yet where one follows the other; undefined: they are. */
  difference(): string | undefined {
    const [gateway] = this.#fleet.up;
    if (gateway === undefined) return undefined;
    const { excuses } = this.#fleet;
    for (const prefix of this.prefixes) {
      const phase = this.phaseOf(gateway, prefix);
      if (phase === 'passthrough' || excuses.covers(prefix)) continue;
      const ofLock = this.leaders.difference(gateway, prefix);
      if (ofLock !== undefined) return ofLock;
      for (const key of this.clients.keysOf(prefix)) {
        // Whoever wrote directly at Consul after a cutover has made it contested.
        if (authorityOf(phase) === 'here' && key.startsWith(`${prefix}by/`)) continue;
        const { value } = readReplica(gateway, key);
        const there = this.source.get(key);
        if (value !== there) return `${key} is ${value} in phase ${phase}, and ${there} at the source`;
      }
    }
    return this.catalog.difference(gateway);
  }

  // ---- the operator, and others ----

  #every(meanMs: number, rng: Rng, work: (rng: Rng) => void): void {
    this.#fleet.queue.after(rng.exponential(meanMs), () => {
      if (!this.#isRunning) return;
      work(rng);
      this.#every(meanMs, rng, work);
    });
  }

  /** Makes one step after the other, and panics now and then. */
  #operate(rng: Rng): void {
    const { up, queue } = this.#fleet;
    let isNext = false;
    const next = (): void => {
      if (!isNext) queue.after(rng.exponential(stepEveryMs), () => this.#operate(rng));
      isNext = true;
    };
    if (!this.#isRunning) return;
    if (up.length === 0) return next();
    queue.after(operatorPatienceMs, next);
    const asked = rng.pick(up);
    if (this.#fleet.plan.migratesCatalog && rng.chance(0.5)) return this.catalog.step(asked, next);
    const prefix = rng.pick(this.prefixes);
    if (rng.chance(0.03) && authorityOf(this.phaseOf(asked, prefix)) === 'source') {
      this.count('panic');
      return this.process(asked)?.order('panic', { prefix, reason: 'simulated' }, next);
    }
    const isOver = authorityOf(this.phaseOf(asked, prefix)) === 'here';
    if (isOver && rng.chance(0.2)) this.#delegateBelow(prefix, rng.pick(this.#fleet.gateways));
    return this.step(asked, prefix, next);
  }

  /** Gives some keys of a prefix to a gateway. */
  #delegateBelow(prefix: string, to: SimGateway): void {
    const below = `${prefix}reg/`;
    const owner = this.#ownerOf(below);
    if (owner === undefined || owner === to) return;
    this.#fleet.clients.command(
      owner,
      { kind: 'zone-delegate', prefix: below, toNodeId: to.nodeId },
      ({ kind }) => {
        this.#fleet.log(`${below} for ${to.name}: ${kind}`);
        if (kind === 'zone') this.count('zone below delegated');
      },
    );
  }

  #ownerOf(key: string): SimGateway | undefined {
    const [witness] = this.#fleet.up;
    const id = zoneOfKey(witness?.machine?.replica.zones ?? [], key)?.ownerId;
    const { group, up } = this.#fleet;
    return id === group.id ? group.leader : up.find(({ nodeId }) => nodeId === id);
  }

  /** Orders the next step of a prefix, if its gates are green. */
  step(asked: SimGateway, prefix: string, next: () => void): void {
    const process = this.process(asked);
    const from = this.phaseOf(asked, prefix);
    const phase = from === 'cutover' ? 'local-reads' : (phases[phases.indexOf(from) + 1] as Phase);
    // Gateways that seem to have failed are left out, as an operator may.
    const without = (asked.machine?.swim.members() ?? [])
      .filter((member) => !isLive(member) && member.state !== 'left')
      .map(({ facts }) => facts.name);
    for (const name of without) this.leaveOut(name, prefix);
    const order = { prefix, phase, reason: 'simulated', without };
    const end = (what: string, why: unknown): void => {
      this.count(what);
      this.#fleet.log(`${prefix} ${from} -> ${phase}: ${what}: ${JSON.stringify(why).slice(0, 400)}`);
      next();
    };
    process?.order('step', { ...order, dryRun: true }, (status, body) => {
      if (status !== 200) return end('refused', body);
      const open = openGates(body as StepReport);
      if (open.length > 0) return end('blocked', open);
      return process.order('step', { ...order, skip: mostGates }, (code, answer) => {
        if (code !== 200) return end('refused', answer);
        const { result, message } = answer as StepReport;
        // A way back needs all zones of the prefix at one gateway.
        const owner = this.#ownerOf(prefix);
        if (message.includes('belongs to another gateway') && owner !== undefined)
          this.#delegateBelow(prefix, owner);
        const made = from === 'cutover' ? 'way back' : phase;
        return end(result === 'done' || result === 'waiting' ? made : result, message);
      });
    });
  }

  /** Somebody writes directly at Consul: as is usual up to a cutover, and now and then after it. */
  #writePast(rng: Rng): void {
    const prefix = rng.pick(this.prefixes);
    const isClosed = this.#fleet.up.some((gateway) => authorityOf(this.phaseOf(gateway, prefix)) === 'here');
    if (isClosed && !rng.chance(0.3)) return;
    this.count(isClosed ? 'past a cutover' : 'past the gateways');
    this.source.put(this.clients.keyPast(prefix, rng), rng.chance(0.2) ? null : this.clients.value());
  }

  /** A gateway stores late what another one has copied, or what it had copied itself. */
  #relayLate(rng: Rng): void {
    const prefix = rng.pick(this.prefixes);
    const record = this.source.record(rng.pick(this.clients.keysOf(prefix)));
    const [witness] = this.#fleet.up;
    if (record === undefined || witness === undefined) return;
    const before = this.ruleOf(witness, prefix);
    this.#fleet.queue.after(rng.range(0, lateMsMax), () => {
      const gateway = rng.pick(this.#fleet.gateways);
      // A relay from before a cutover that comes after the rollback counts again, and shows until Consul is compared.
      // A real one would have to be delayed across both steps.
      const rule = this.ruleOf(gateway, prefix);
      if (!gateway.isUp || rule === undefined) return;
      if (rule.term !== before?.term && authorityOf(rule.phase) === 'source') return;
      // Here tombstones go within seconds. A real relay would have to be delayed by the 15 minutes for which they stay.
      if (this.#fleet.observer.hasCollected(gateway, record)) return;
      this.count('late relay');
      this.#fleet.clients.command(
        gateway,
        { kind: 'mirror-apply', source: 'late', timeline: 0, records: [record], cursors: {} },
        () => {},
      );
    });
  }
}
