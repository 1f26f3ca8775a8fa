import { inspect } from 'node:util';
import { serverTag } from '../../../compat/acl/servers.ts';
import { must } from '../../../src/kernel/assert.ts';
import type { GatewayMachine } from '../../../src/node/gateway-machine.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { Store } from '../../../src/state/store.ts';
import { topic } from '../../../src/state/topics.ts';
import { Fleet } from '../lib/fleet.ts';
import type { SimGateway } from '../lib/gateway.ts';
import type { Mutation } from '../lib/mutation.ts';
import { Nemesis } from '../lib/nemesis.ts';
import { planOf, type FaultKind } from '../lib/plan.ts';
import { Rng } from '../lib/rng.ts';
import { VirtualTime } from '../lib/virtual-time.ts';
import { isExplained, keys, permissionsText, type Entry, type Knows } from './model.ts';
import { nameOf, Operators } from './operators.ts';
import { AclProcess } from './process.ts';

/** A planted defect. */
export interface AclMutation extends Pick<Mutation, 'install' | 'machine'> {
  /** Replaces the store that access control sees. */
  readonly view?: (store: Store) => Store;
  /** Is called for each running gateway, once the fleet is bootstrapped. */
  readonly whenPrepared?: (at: AclProcess) => void;
}

export interface AclResult {
  readonly problems: readonly string[];
  /** How many answers had permissions, refused a token, or said that nobody can tell. */
  readonly answers: Readonly<Record<'permissions' | 'refused' | 'unavailable', number>>;
}

/** Takeovers and restored backups are left out: they may lose acknowledged writes. */
const faults: readonly FaultKind[] = [
  ...(['partition-set', 'partition-region', 'partition-one-way', 'slow-links', 'loss-burst'] as const),
  ...([
    'slow-disk',
    'crash',
    'crash-before-commit',
    'crash-after-commit',
    'pause',
    'clock-step',
    'leave',
    'handoff',
    'join',
    'join',
  ] as const),
];
const activeMs = 25_000;
const settleMs = 90_000;
/** `acl.max_stale` of every second gateway, and what their drifting clocks may add to it. */
const staleMsMax = 2000;
const driftMs = 5;

/** Every third gateway stands on an application's host. */
const isServer = (name: string): boolean => Number(name.slice(1)) % 3 !== 2;

/** Simulates a fleet with ACLs, and checks that no answer shows more or less than the lists allow. */
export function runAclSeed(seed: string, mutation: AclMutation = {}): Promise<AclResult> {
  return new AclRun(seed, mutation).run();
}

class AclRun {
  readonly #rng: Rng;
  readonly #mutation: AclMutation;
  readonly #fleet: Fleet;
  readonly #time: VirtualTime;
  readonly #operators: Operators;
  readonly #defaultPolicy: 'allow' | 'deny';
  readonly #processes = new Map<SimGateway, AclProcess>();
  readonly #firstStartMs = new Map<string, number>();
  readonly #problems: string[] = [];
  readonly #answers = { permissions: 0, refused: 0, unavailable: 0 };

  constructor(seed: string, mutation: AclMutation) {
    const rng = new Rng(seed);
    this.#rng = rng.split('access');
    this.#mutation = mutation;
    this.#defaultPolicy = this.#rng.pick(['allow', 'deny'] as const);
    this.#fleet = new Fleet({
      rng,
      plan: {
        ...planOf(seed, rng.split('plan'), { faults, gatewaysMax: 5 }),
        clientsPerGateway: 0,
        faultEveryMs: 1500,
      },
      mutation: {
        name: 'with access control',
        options: ({ self, ...options }) => {
          const tags = { ...self.tags, acls: '1', [serverTag]: isServer(self.name) ? '1' : '0' };
          return { ...options, self: { ...self, tags } };
        },
        machine: (machine, gateway) => this.#attach(machine, gateway),
      },
    });
    this.#time = new VirtualTime(this.#fleet.queue);
    this.#operators = new Operators(this.#fleet.queue, rng.split('operators'), (token) => {
      for (const at of this.#running) this.#probe(at, token);
    });
  }

  async run(): Promise<AclResult> {
    const mend = this.#mutation.install?.();
    const restore = this.#time.install();
    try {
      await this.#prepare();
      for (const at of this.#running) this.#mutation.whenPrepared?.(at);
      await this.#work();
      await this.#checkEnd();
    } finally {
      restore();
      mend?.();
    }
    return { problems: this.#problems, answers: this.#answers };
  }

  async #prepare(): Promise<void> {
    const fleet = this.#fleet;
    for (let i = 0; i < fleet.plan.gateways; i++) fleet.addGateway();
    await this.#pass(5000);
    for (const key of keys) {
      const put = {
        kind: 'kv-put',
        key,
        flags: 0n,
        value: new Uint8Array(),
        mode: { kind: 'plain' },
      } as const;
      fleet.clients.command(must(fleet.gateways[0]), put, () => {});
    }
    for (const at of this.#servers) at.run(() => this.#operators.bootstrap(at));
    await this.#pass(5000);
    const { length } = this.#operators.bootstraps;
    if (length !== 1) this.#problems.push(`the fleet was bootstrapped ${length} times`);
  }

  async #work(): Promise<void> {
    const [fleet, rng, operators] = [this.#fleet, this.#rng, this.#operators];
    const nemesis = new Nemesis(fleet, rng.split('nemesis'));
    Object.assign(fleet.network.faults, fleet.plan.links);
    nemesis.begin();
    for (let ms = 0; ms < activeMs; ms += 100) {
      for (const at of rng.shuffled(this.#servers).slice(0, 1)) at.run(() => operators.act(at));
      for (const at of this.#running)
        this.#probe(at, rng.pick(rng.chance(0.5) ? operators.tokens : operators.tokens.slice(-8)));
      if (ms % 1000 === 0) fleet.housekeeping();
      await this.#pass(100);
    }
    nemesis.stop();
    fleet.heal();
    // Faults end by timers of their own, which may bring back what an earlier one had set.
    await this.#pass(settleMs / 3);
    fleet.heal();
    await this.#pass((settleMs * 2) / 3);
  }

  /** Now every gateway knows every write, servers show all secrets, and the others hold none. */
  async #checkEnd(): Promise<void> {
    const operators = this.#operators;
    const withSecret = operators.tokens.filter(({ secret }) => secret !== '');
    for (const at of this.#running) {
      for (const token of operators.tokens) this.#probe(at, token, true);
      const { store, server } = at.options;
      if (server) {
        at.run(async () => {
          const listed = JSON.stringify((await operators.ask(at, 'GET', '/v1/acl/tokens')) ?? '<hidden>');
          if (listed.includes('<hidden>')) this.#problems.push(`${nameOf(at)} cannot show all secrets`);
        });
        continue;
      }
      const rows = [...store.range(Kind.acl, '', undefined)]
        .map(({ ix, value }) => `${ix} ${Buffer.from(value ?? []).toString()}`)
        .join();
      const hasKey = [...store.range(Kind.sealingKey, '', undefined)].length > 0;
      if (hasKey || withSecret.some(({ secret }) => rows.includes(secret)))
        this.#problems.push(`${nameOf(at)} is no server, and holds secrets`);
    }
    await this.#pass(10_000);
  }

  /** A client finds out what its token may do at a gateway. */
  #probe(at: AclProcess, token: Entry, isSettled = false): void {
    const { nowMs } = this.#fleet;
    const name = nameOf(at);
    const isBounded = at.options.staleMsMax > 0 && token.secret !== '';
    const heardMs = Math.max(
      must(this.#firstStartMs.get(name)),
      isBounded ? nowMs - staleMsMax - driftMs : 0,
    );
    // The owner of the root zone may not have heard of a login or its end, so its confirmation does not cover them.
    const knows: Knows = ({ isLogin }, { gateway, doneMs }) =>
      isSettled || gateway === name ? doneMs <= nowMs : !isLogin && doneMs < heardMs;
    at.run(async () => {
      const answer = await this.#permissionsAt(at, token.secret);
      const fallback = this.#defaultPolicy === 'allow' ? 'write' : 'deny';
      if (answer === undefined ? !isSettled : isExplained(answer, token, knows, fallback)) return;
      const writes = token.writes.map(
        (each) =>
          `${each.content ? 'put' : 'deleted'} at ${each.gateway} ${each.sentMs.toFixed(0)}..${each.doneMs.toFixed(0)}`,
      );
      this.#problems.push(
        `${nowMs.toFixed(0)} ms: ${name} answers "${answer ?? 500}" to ${token.isLogin ? 'login' : 'token'} ${token.id} (${writes.join(', ')})`,
      );
    });
  }

  /** Undefined: the gateway says that it cannot tell. */
  async #permissionsAt(at: AclProcess, secret: string): Promise<string | undefined> {
    const caller = await at.callerOf(secret);
    const { status, text } = await at.answer(caller, 'GET', '/v1/kv/acl/?keys');
    this.#answers[status === 500 ? 'unavailable' : status === 403 ? 'refused' : 'permissions'] += 1;
    if (status === 500) return undefined;
    if (status === 403) return text;
    const [reads = [], writes = []] = await Promise.all(
      (['GET', 'PUT'] as const).map((method) =>
        Promise.all(keys.map(async (key) => (await at.answer(caller, method, `/v1/kv/${key}`)).status)),
      ),
    );
    if ([...reads, ...writes].includes(500)) return undefined;
    const allowed = (statuses: readonly number[]): readonly string[] =>
      keys.filter((_, i) => statuses[i] === 200);
    return permissionsText(
      allowed(reads),
      status === 200 ? (JSON.parse(text) as string[]) : [],
      allowed(writes),
    );
  }

  /** Starts access control beside a machine that is about to start. */
  #attach(machine: GatewayMachine, gateway: SimGateway): void {
    const { queue } = this.#fleet;
    this.#mutation.machine?.(machine, gateway);
    gateway.enter = (work) => work();
    if (!this.#firstStartMs.has(gateway.name)) this.#firstStartMs.set(gateway.name, queue.nowMs);
    queue.after(0, () => {
      const life = { gateway, run: gateway.run, rng: this.#rng.split(`${gateway.name} ${gateway.run}`) };
      if (gateway.machine !== machine) return;
      gateway.enter = (work) => this.#time.run(life, work);
      gateway.enter(() => {
        const process = new AclProcess({
          life,
          time: this.#time,
          store: this.#mutation.view?.(gateway.store) ?? gateway.store,
          server: isServer(gateway.name),
          defaultPolicy: this.#defaultPolicy,
          staleMsMax: gateway.index % 2 === 1 ? staleMsMax : 0,
          onDefect: (error) => this.#problems.push(`${gateway.name} threw: ${inspect(error)}`),
        });
        this.#processes.set(gateway, process);
        // A token that has just arrived may have overtaken its policy.
        gateway.process.loop.onCommit((touched) => {
          if (!touched.has(topic.acl)) return;
          for (const token of this.#operators.tokens.slice(1))
            if (touched.has(topic.aclToken(token.id))) this.#probe(process, token);
        });
      });
    });
  }

  get #running(): readonly AclProcess[] {
    return [...this.#processes.values()].filter(
      ({ options: { life } }) =>
        life.gateway.run === life.run && life.gateway.pausedUntilMs <= this.#fleet.nowMs,
    );
  }

  get #servers(): readonly AclProcess[] {
    return this.#running.filter(({ options }) => options.server);
  }

  async #pass(ms: number): Promise<void> {
    const { queue } = this.#fleet;
    await this.#time.settled();
    await queue.runUntilSettled(queue.nowMs + ms, () => this.#time.settled());
  }
}
