import { defaultAclSettings } from '../support/acl-settings.ts';
import { decode, encode } from '@msgpack/msgpack';
import type { RouteContext } from '../../compat/routes/context.ts';
import { kvRoutes } from '../../compat/routes/kv/kv.ts';
import type { Route } from '../../compat/routes/route.ts';
import type { Reply } from '../../compat/wire/http.ts';
import { ClientRequests } from '../../migration/client-requests.ts';
import { ReplicaPhases } from '../../migration/fleet/replica-phases.ts';
import { StepCoordinator, type StepCoordinatorParts } from '../../migration/steps/step-coordinator.ts';
import { serveStepCalls } from '../../migration/steps/step-participant.ts';
import { WritePauses } from '../../migration/routing/write-pauses.ts';
import type { KeyReverseReplication } from '../../migration/reverse/keys/key-reverse-replication.ts';
import type { GatewayPort } from '../../migration/ports/gateway-port.ts';
import type { PartContext, ReplicationControl } from '../../migration/ports/parts.ts';
import type { SourceProxy } from '../../migration/consul/proxy/source-proxy.ts';
import { decodeKvEntries } from '../../migration/consul/read/decode-kv.ts';
import { kvRecord } from '../../migration/consul/rules/kv-record.ts';
import type { OriginId } from '../../src/crdt/log-entry.ts';
import { contiguousHead } from '../../src/crdt/seq-ranges.ts';
import type { GatewayMachine } from '../../src/node/gateway-machine.ts';
import type { CommandOutcome } from '../../src/state/command.ts';
import { migrationSource, phaseRules } from '../../src/state/migration/rules.ts';
import { phases, type Phase } from '../../src/state/migration/phases.ts';
import { zoneOfKey } from '../../src/state/zones/zones.ts';
import { isLive } from '../../src/swim/member.ts';
import { epochUs } from '../sim/lib/clock.ts';
import type { SimGateway } from '../sim/lib/gateway.ts';
import { apiRequest } from '../support/state.ts';
import { exchangeText } from './consul-text.ts';
import { currentZones } from '../../migration/fleet/current-zones.ts';
import type { SmallFleet } from './small-fleet.ts';
import { keepBody } from '../support/keep-body.ts';
import { openConsul } from '../../migration/consul/consul.ts';
import { ConsulIdentity } from '../../migration/consul/cluster/consul-identity.ts';
import { asAnswer, respond } from '../migration/fake-consul/api.ts';
import { FakeConsul } from '../migration/fake-consul/fake-consul.ts';
import { defaultReadOptions } from '../../compat/wire/read-options.ts';
import { noEvidence, WithoutGroups } from '../support/idle-ports.ts';
import { unrestricted } from '../../compat/acl/access-control.ts';
import { defaultsOf } from '../../compat/config/own-key.ts';
import { migrationKeys } from '../../compat/config/own-keys.ts';
import { mostGates } from '../support/skips.ts';

/** One way between a gateway and Consul, in ms. */
const sourceMs = 2;
const settings = {
  ...defaultsOf(migrationKeys),
  source: undefined,
  writePauseMsMax: 2000,
  lagMsMax: 1000,
  reverseKeysMax: 1000,
};
const limits = { kvValueBytesMax: 1000 };

/** What a gateway does for a migration, as its process composes it: dual writes, and its part in steps. */
interface Parts {
  readonly gateway: GatewayPort;
  readonly coordinator: StepCoordinator;
  put(key: string, value: string): Promise<Reply>;
}

/** The migration of a small fleet from Consul. The first gateway copies from Consul. */
export class Migration {
  readonly source = new FakeConsul();
  readonly #fleet: SmallFleet;
  readonly #parts = new Map<string, Parts>();

  constructor(fleet: SmallFleet) {
    this.#fleet = fleet;
    for (const gateway of fleet.all) this.#parts.set(gateway.name, this.#open(gateway));
  }

  of(name: string): Parts {
    const parts = this.#parts.get(name);
    if (parts === undefined) throw new Error(`${name} has no part in the migration`);
    return parts;
  }

  /** Makes a rule for a prefix and walks it to a phase before the cutover. */
  async walk(prefix: string, to: Phase, name: string): Promise<void> {
    const { gateway } = this.of(name);
    await gateway.propose({ kind: 'migration-source', source: { id: 'source', timeline: 0 } });
    for (const [at, phase] of phases.slice(1, phases.indexOf(to) + 1).entries()) {
      await gateway.propose({
        kind: 'migration-step',
        of: 'kv',
        prefix,
        phase,
        expectStep: at,
        reason: '',
        overridden: [],
        fences: [],
      });
    }
  }

  /** An operator's order at the owner of the zone. Gates are skipped: they are no part of the protocol. */
  async cutOver(prefix: string, name: string, without: readonly string[]): Promise<void> {
    const result = await this.of(name).coordinator.step({
      kind: 'kv',
      prefix,
      phase: 'cutover',
      dryRun: false,
      skip: [...mostGates],
      reason: 'a scenario',
      without: [...without],
    });
    this.#fleet.note(
      `${name} answers its operator: ${'refused' in result ? result.refused : result.message}`,
    );
  }

  #open(sim: SimGateway): Parts {
    const gateway = new ScenarioGateway(this.#fleet, sim);
    const proxy = this.#proxy(sim.name);
    const rules = new ReplicaPhases(() => ({
      rules: phaseRules(gateway.view),
      source: migrationSource(gateway.view),
    }));
    rules.becameKnown();
    gateway.onCommit(() => rules.refresh());
    const pauses = new WritePauses();
    const [first] = this.#fleet.all;
    const copierName = first?.name;
    const context: PartContext = {
      identity: new ConsulIdentity(gateway, rules, undefined),
      gateway,
      phases: rules,
      proxy,
      consul: openConsul(gateway, proxy, { token: '', requestsPerSecondMax: 10_000 }),
      settings: {
        acl: defaultAclSettings,
        ...settings,
        shadowPercent: 0,
        shadowRequestsPerSecondMax: 0,
        reportWindowMs: 0,
        bypassWindowMs: 600_000,
        isSet: () => false,
      },
      copier: { isThisGateway: sim.name === copierName, nodeName: copierName, onChange: () => () => {} },
      callerOf: () => unrestricted,
      evidence: noEvidence,
    };
    const requests = new ClientRequests(context, {
      pauses,
      zones: currentZones(gateway),
      sessions: undefined,
    });
    requests.start();
    const { interceptor } = requests;
    // No client of a scenario reads, so the questions for the age of the copy are left out.
    interceptor.copy.stop();
    const replication = {
      compareNow: (_of: string, prefix: string) => compare(gateway, proxy, prefix),
    } as unknown as ReplicationControl;
    // Reverse replication begins after the cutover: a scenario ends before.
    const reverse = {
      state: () => undefined,
      untilKept: () => Promise.resolve(true),
    } as unknown as KeyReverseReplication;
    serveStepCalls(context, {
      pauses,
      interceptor,
      replication,
      reverse,
      exported: undefined,
      sessions: undefined,
    });
    const coordinator = new StepCoordinator(context, {
      requests,
      replication: undefined,
      reverse,
      exported: undefined,
      zones: currentZones(gateway),
      peers: { ask: () => Promise.resolve(), list: () => [] },
      rehearsals: { last: () => undefined },
      evidence: () => Promise.resolve([]),
      askSource: () => Promise.resolve(undefined),
      askPermissions: () => Promise.resolve([]),
      askAccess: () => Promise.resolve({ acl: 'off', policiesReadable: true }),
      askFit: () => Promise.resolve({ ownDatacenter: 'dc1', datacenter: 'dc1' }),
      directWrites: () => [],
      askVerdicts: () => Promise.resolve({ kind: 'no-acls' }),
      sessionsReady: () => Promise.resolve(),
      pairHolders: () => Promise.resolve(true),
    } as unknown as StepCoordinatorParts);
    const route = { ...kvRoutes[0], family: 'kv' } as Route;
    const routeContext = { gateway: { datacenter: 'dc1' }, limits } as unknown as RouteContext;
    const put = async (key: string, value: string): Promise<Reply> => {
      const request = { ...apiRequest('PUT', `/v1/kv/${key}`, value), rest: key };
      const routed = interceptor.intercept(request, route, routeContext, defaultReadOptions);
      if (routed?.kind === 'deferred') return routed.reply;
      if (routed?.kind === 'write') return routed.reply(await gateway.propose(routed.command));
      throw new Error(`${key} was routed to ${routed?.kind}`);
    };
    return { gateway, coordinator, put };
  }

  /** Consul as a gateway reaches it. */
  #proxy(name: string): SourceProxy {
    const fleet = this.#fleet;
    return {
      highWater: 0,
      status: {},
      sawIndex: () => {},
      ask: async (question: Parameters<SourceProxy['ask']>[0]) => {
        // What the gates read is no part of the protocol.
        if (/absent|acl|agent|namespaces|partitions/.test(question.path))
          return { kind: 'unsent', why: 'a gate' };
        const body = String(question.body ?? '');
        const reply = respond(this.source, question.method, question.path, body);
        const { asked, told } = exchangeText(question.path, body, reply, this.source.index);
        fleet.noteOf('migration', `${name} -> source  ${asked}`);
        await fleet.sleep(sourceMs);
        fleet.noteOf('migration', `source -> ${name}  ${told}`);
        await fleet.sleep(sourceMs);
        return asAnswer(reply);
      },
    } as unknown as SourceProxy;
  }
}

/** Reads all keys below a prefix at Consul, and stores here what differs. */
async function compare(
  gateway: GatewayPort,
  proxy: SourceProxy,
  prefix: string,
): Promise<{ readonly entries: number; readonly changed: number }> {
  const answer = await proxy.ask({ method: 'GET', path: `/v1/kv/${prefix}?recurse`, token: '' });
  const entries = answer.kind === 'answer' ? decodeKvEntries(answer.body.toString(), 'list') : undefined;
  if (entries?.ok !== true) throw new Error('the source did not answer');
  const outcome = await gateway.propose({
    kind: 'mirror-apply',
    source: 'source',
    timeline: 0,
    cursors: {},
    records: entries.value.map(kvRecord),
  });
  return { entries: entries.value.length, changed: outcome.kind === 'mirror' ? outcome.applied : 0 };
}

type Handler = (body: unknown, from: string) => Promise<unknown>;

/** A simulated gateway as its migration sees it. Calls of other gateways go over the virtual network. */
class ScenarioGateway extends WithoutGroups implements GatewayPort {
  readonly keepBody = keepBody;
  readonly nodeId: string;
  readonly nodeName: string;
  readonly datacenter = 'dc1';
  readonly clock: GatewayPort['clock'];
  readonly log = { info: () => {}, warn: () => {}, error: () => {}, debug: () => {} };
  readonly metrics = {
    counter: () => () => {},
    gauge: () => {},
    gauges: () => {},
    histogram: () => () => {},
  };
  readonly #fleet: SmallFleet;
  readonly #sim: SimGateway;
  readonly #handlers = new Map<string, Handler>();

  constructor(fleet: SmallFleet, sim: SimGateway) {
    super();
    this.#fleet = fleet;
    this.#sim = sim;
    this.nodeId = sim.nodeId;
    this.nodeName = sim.name;
    this.clock = {
      after: (ms, run) => {
        const cancelled = new AbortController();
        void fleet.sleep(ms, cancelled.signal).then(() => cancelled.signal.aborted || run());
        return () => cancelled.abort();
      },
      monoMs: () => fleet.queue.nowMs,
      fleetMs: () => epochUs / 1000 + fleet.queue.nowMs,
      sleep: (ms, signal) => fleet.sleep(ms, signal),
    };
    sim.process.services.migration = async (body, from) => {
      const { topic, body: asked } = decode(body) as { readonly topic: string; readonly body: unknown };
      return encode((await this.#handlers.get(topic)?.(asked, from)) ?? null);
    };
  }

  get view(): GatewayPort['view'] {
    return this.#sim.store;
  }

  get #machine(): GatewayMachine {
    if (this.#sim.machine === undefined) throw new Error(`${this.nodeName} has ended`);
    return this.#sim.machine;
  }

  random = (): number => 0.5;

  propose(command: Parameters<GatewayPort['propose']>[0]): Promise<CommandOutcome> {
    return new Promise((resolve) => this.#fleet.command(this.#sim, command, resolve));
  }

  onCommit(listener: (touched: ReadonlySet<string>) => void): () => void {
    return this.#sim.process.loop.onCommit(listener);
  }

  gateways(): ReturnType<GatewayPort['gateways']> {
    return this.#machine.swim.members().map((member) => {
      const { id: nodeId, name: nodeName, region } = member.facts;
      return { nodeId, nodeName, region, alive: isLive(member) };
    });
  }

  onGatewaysChanged(): () => void {
    return () => {};
  }

  async call(nodeName: string, topic: string, body: unknown, waitMs: number): Promise<unknown> {
    if (nodeName === this.nodeName) return this.#handlers.get(topic)?.(body, this.nodeId);
    const to = this.#fleet.gateway(nodeName).nodeId;
    return new Promise((resolve, reject) => {
      this.#fleet.ask(
        this.#sim,
        (token) => ({
          kind: 'call',
          token,
          pool: 'lan',
          to,
          service: 'migration',
          body: encode({ topic, body }),
          waitMs,
        }),
        (effect) => {
          if (effect.kind !== 'call-result') return;
          if (effect.result.ok) resolve(decode(effect.result.body));
          else reject(new Error(effect.result.error));
        },
      );
    });
  }

  serve(topic: string, handler: Handler): void {
    this.#handlers.set(topic, handler);
  }

  ownerOf(prefix: string): string | undefined {
    return zoneOfKey(this.#machine.replica.zones, prefix)?.ownerId;
  }

  ownHead(): { readonly origin: string; readonly seq: number } {
    const { origin, headSeq: seq } = this.#machine.replica;
    return { origin, seq };
  }

  async untilSeen(origin: string, seq: number): Promise<void> {
    const isSeen = (): boolean => {
      const { replica } = this.#machine;
      const log = replica.originLog(origin as OriginId);
      return origin === replica.origin || (log !== undefined && contiguousHead(log.seen) >= seq);
    };
    while (!isSeen()) await this.#fleet.sleep(1);
  }
}
