import { scheduler } from '../../src/runtime/scheduler.ts';
import type { AccessControl } from './access-control.ts';
import { disabledProblem, plaintextProblem, writeProblem } from './admission.ts';
import type { AgentTokens } from './agent-tokens.ts';
import type { DefaultPolicy } from './authorizer.ts';
import { bootstrapProblem, makeInitialToken, resetFile } from './bootstrap.ts';
import { CatchUp } from './catch-up.ts';
import { FleetAccess } from './fleet-access.ts';
import { changedByRequest, Revocations } from './revocations.ts';
import { Sealing } from './sealing.ts';
import { allReadSealed, otherMembers, otherServers } from './servers.ts';
import { StaleLimit } from './stale-limit.ts';
import type { AgentConfig } from '../config/agent-config.ts';
import type { FleetPort } from '../fleet/fleet-port.ts';
import type { GossipFleet } from '../fleet/gossip-fleet.ts';
import type { AclPort } from '../routes/acl/acl-port.ts';
import type { GatewayFacts } from '../routes/context.ts';
import { failure } from '../wire/http.ts';
import type { Log } from '../../src/io/host/logging.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import type { DriveLoop } from '../../src/runtime/drive-loop.ts';
import { unseal } from '../../src/state/acl/secrets.ts';
import { getAcl, tokensOver } from '../../src/state/acl/values.ts';
import type { Command, CommandOutcome, Propose } from '../../src/state/command.ts';
import { Kind } from '../../src/state/kinds.ts';
import { migrationSource, phaseRules } from '../../src/state/migration/rules.ts';
import type { Store } from '../../src/state/store.ts';
import { topic } from '../../src/state/topics.ts';
import { forwardToNearest } from '../fleet/other-datacenter.ts';
import { rootLeaderId } from '../fleet/root-zone.ts';
import { followOfAcls, type StoredFollow } from '../../src/state/sharing/settings.ts';
import type { ApiRequest, Reply } from '../wire/http.ts';
import { inTime } from '../../src/kernel/clock.ts';

/** The datacenter whose ACLs this one follows. */
export interface AclHome {
  /** Rejects if none of its gateways responds. */
  readonly ask: (datacenter: string, request: ApiRequest) => Promise<Reply>;
  /** Resolves once this gateway has all that the home had before the call, or with the reason why it has not. */
  readonly catchUp: (follow: StoredFollow) => Promise<string | undefined>;
  /** Undefined until the copy has been complete. */
  readonly ageMs: (follow: StoredFollow) => number | undefined;
}

export interface AclParts {
  readonly home?: AclHome;
  readonly config: Pick<AgentConfig, 'acl' | 'fleetAcl' | 'server' | 'dataDir' | 'stateInMemory'> & {
    readonly migration: Pick<AgentConfig['migration'], 'sources'>;
    readonly gossip: Pick<AgentConfig['gossip'], 'encryptVerifyOutgoing'>;
  };
  /** See `makeInitialToken`. */
  readonly initialToken?: () => string | undefined;
  readonly gateway: GatewayFacts;
  readonly store: Store;
  readonly loop: Pick<DriveLoop, 'onCommit'>;
  readonly fleet: GossipFleet;
  readonly propose: Propose;
  readonly tokens: AgentTokens;
  /** What Consul allows: it counts until the fleet has ACLs of its own. */
  readonly source: AccessControl;
  readonly newId: () => string;
  readonly randomBytes: (count: number) => Uint8Array;
  readonly random: () => number;
  readonly log: Pick<Log, 'warn' | 'error'>;
}

export interface Acl {
  readonly access: AccessControl;
  readonly port: AclPort;
  /** Responds to another server that asks for a key. @throws where it gets none */
  readonly sealingKey: (body: Uint8Array, from: string) => Promise<Uint8Array>;
  /** As `Revocations.serve`. */
  readonly revocations: Revocations['serve'];
  start(): void;
  stop(): void;
}

/** In the database: this gateway once had all ACLs of its fleet. */
const completeName = 'acl-complete';
/** A gateway that had them and reaches no other one goes on with what it has after this. */
const aloneMsMax = 5000;
const retryMs = 200;
const expiryMs = 30_000;
/** This many deletions fill one log entry. */
const expiredAtOnce = 128;
const repairMs = 2000;

const noServerProblem = 'only gateways with server = true handle secrets, and none of them can be reached';

const notInForce = failure(
  500,
  'No cluster leader: the change is made, but may not be in force yet at gateways of this region that do not respond. ' +
    'Most of its servers and the owner of the root zone must confirm it, and get it when they return. Remove lost gateways with "grapevine force-leave"',
);

/** The fleet's own access control lists: who may do what at this gateway, and the endpoints that change them. */
export function openAcl(parts: AclParts): Acl {
  const { config, gateway, store, loop, fleet, tokens, source, log } = parts;
  const { enabled, followsSource = false, staleMsMax } = config.fleetAcl;
  let defaultPolicy = defaultPolicyOf(parts);
  /** Beside a Consul without ACLs anybody could otherwise bring ACLs in, and lock all others out. */
  const isEnabled = (): boolean => enabled || (followsSource && (isOn || sourcePolicy(store) !== undefined));
  let isOn = usesOwnAcls(parts);
  if (isOn && !isEnabled()) {
    throw new StartupError(
      'acl.enabled: this fleet has access control lists, and without them this gateway would open what they protect. ' +
        'Set acl { enabled = true }; to let everybody in, set default_policy = "allow" as well',
    );
  }
  const isEncrypted = fleet.keyring !== undefined && config.gossip.encryptVerifyOutgoing;
  const hasOthers = otherMembers(fleet).length > 0;
  if (getAcl(store, 'bootstrap', '') !== undefined && !isEncrypted && hasOthers) {
    throw new StartupError(plaintextProblem);
  }
  const confirmRoot = (): ReturnType<FleetPort['confirm']> => fleet.confirm({ kind: 'key', key: '' });
  const ownCatchUp = new CatchUp({
    // Any gateway may have made a token at a login. The owner of the root zone made all others, and may be away.
    confirm: async () => {
      const answers = await Promise.all([fleet.confirm({ kind: 'sessions' }), confirmRoot()]);
      // A link that is down ends the round at once, before a neighbour's new token may have arrived.
      if (fleet.linksDown().length > 0)
        await fleet.confirm({ kind: 'sessions', region: fleet.self('lan').facts.region });
      return answers.find(({ kind }) => kind === 'unconfirmed') ?? { kind: 'confirmed' };
    },
    isAlone: () => fleet.members('lan').length <= 1,
    monoMs: fleet.clock.monoMs,
    sleep: fleet.clock.sleep,
  });
  const catchUp = catchUpWithHome(parts, ownCatchUp);
  const copyAgeMs = (): number | undefined => {
    const follow = followOfAcls(store);
    return follow && parts.home?.ageMs(follow);
  };
  const staleLimit =
    staleMsMax > 0
      ? new StaleLimit({ staleMsMax, confirm: confirmRoot, copyAgeMs, monoMs: fleet.clock.monoMs })
      : undefined;
  let complete: (() => void) | undefined;
  const completed = new Promise<void>((resolve) => (complete = resolve));
  const own = new FleetAccess({
    view: store,
    datacenter: gateway.datacenter,
    nodeName: gateway.nodeName,
    tokens,
    catchUp,
    get defaultPolicy() {
      return defaultPolicy;
    },
    keyListPolicy: config.acl.keyListPolicy,
    fleetMs: fleet.clock.fleetMs,
    staleLimit,
    // Another server may already take a token of which this one is about to hear.
    untilComplete: () =>
      fleet.isComplete && rootLeaderId(fleet) !== undefined
        ? inTime(fleet.clock, fleet.ownerWaitMs, completed)
        : undefined,
  });
  // This outlasts `stop`, because a stopping gateway still serves requests, and must not use cached permissions for them.
  loop.onCommit((touched) => {
    if (touched.has(topic.acl) || touched.has(topic.migration)) isOn = usesOwnAcls(parts);
    if (touched.has(topic.migration)) defaultPolicy = defaultPolicyOf(parts);
    own.touch(touched);
    sealing?.touch(touched);
  });
  const stopped = new AbortController();
  const revocations = new Revocations(fleet, stopped.signal);
  const propose = (command: Command): Promise<CommandOutcome> =>
    new Promise((resolve) => parts.propose(command, resolve));
  const sealing = config.server ? new Sealing({ ...parts, view: store, propose }) : undefined;
  let loginMethods: ReturnType<AclPort['loginMethods']> | undefined;
  const port: AclPort = {
    get isOn() {
      return isOn;
    },
    get isAlone() {
      return catchUp.isAlone;
    },
    get defaultPolicy() {
      return defaultPolicy;
    },
    downPolicy: config.acl.downPolicy,
    agentTokens: tokens,
    keyListPolicy: config.acl.keyListPolicy,
    get isComplete() {
      return own.isComplete;
    },
    get needsServer() {
      return isEnabled() && sealing === undefined && allReadSealed(fleet);
    },
    get fetchingKeys() {
      return sealing?.fetching;
    },
    askHome: (request) => {
      const follow = followOfAcls(store);
      if (follow === undefined || parts.home === undefined)
        return Promise.reject(new Error('it is no longer followed'));
      return isEncrypted ? parts.home.ask(follow.home, request) : Promise.reject(new Error(plaintextProblem));
    },
    askServer: async (request) => {
      const servers = otherServers(fleet);
      if (servers.length === 0) throw new Error(noServerProblem);
      // Nothing is sent in plain text: the request may hold a secret.
      if (!isEncrypted) throw new Error(plaintextProblem);
      const { reply, by } = await forwardToNearest(fleet, 'lan', servers, request);
      if (request.method === 'GET' || reply.status !== 200 || changedByRequest(request) === undefined)
        return reply;
      // A server has told only its own region. This gateway can tell another one only of what it has.
      const isNeighbour = by?.facts.region === fleet.self('lan').facts.region;
      return by !== undefined && (isNeighbour || (await revocations.learnFrom(by))) ? reply : notInForce;
    },
    propose: async (command) => {
      const outcome = await (sealing?.propose(command) ?? propose(command));
      await sealing?.fetching;
      return outcome;
    },
    catchUp: async () => {
      const problem = await catchUp.round();
      await sealing?.fetching;
      return problem;
    },
    get isCurrent() {
      return !isOn || revocations.isCurrent;
    },
    untilCurrent: (waitMs) => revocations.untilCurrent(waitMs),
    acknowledged: async (request, reply) => {
      // A logout is in the log of the server that took it.
      const writers = port.needsServer ? otherServers(fleet) : [fleet.self('lan')];
      if (reply.status !== 200 || changedByRequest(request) === undefined) return reply;
      return (await revocations.tell(writers.map(({ facts }) => facts.id))) ? reply : notInForce;
    },
    policyWarnings: () => (isOn ? own : source).policyWarnings?.() ?? [],
    bootstrapProblem: () => bootstrapProblem(store, fleet),
    writeProblem: () => (isEnabled() ? writeProblem(fleet, isEncrypted) : disabledProblem),
    loginMethods: () => (loginMethods ??= openLoginMethods(parts)),
    ...resetFile(config),
  };
  const run = async (): Promise<void> => {
    await untilComplete(fleet, store, ownCatchUp, untilFounded(parts), stopped.signal);
    await staleLimit?.renew();
    await revocations.becameComplete();
    own.becameComplete();
    complete?.();
    // As in Consul, only servers take this setting.
    if (config.server)
      await makeInitialToken(
        parts,
        port,
        () => isOn,
        () => fleet.clock.sleep(retryMs),
        stopped.signal,
      );
  };
  const expire = async (): Promise<void> => {
    // During an import, a token may arrive before its auth method.
    const over =
      isOn && rootLeaderId(fleet) === gateway.nodeId
        ? await scheduler.run('looking for expired tokens', tokensOver(store, fleet.clock.fleetMs()))
        : [];
    while (over.length > 0 && !stopped.signal.aborted)
      await propose({ kind: 'acl-expire', ids: over.splice(-expiredAtOnce) });
  };
  const defect = (error: unknown): void => {
    if (!stopped.signal.aborted) log.error({ err: error }, 'defect in access control');
  };
  const every = (ms: number, work: () => Promise<void>): void => {
    const timer = setInterval(() => void work().catch(defect), ms);
    stopped.signal.addEventListener('abort', () => clearInterval(timer));
  };
  return {
    access: {
      get defaultPolicy() {
        return isOn ? own.defaultPolicy : source.defaultPolicy;
      },
      get defaultToken() {
        return tokens.get('default');
      },
      resolve: (secret, queueAs) =>
        isOn
          ? (revocations.untilAsked()?.then(() => own.resolve(secret)) ?? own.resolve(secret))
          : source.resolve(secret, queueAs),
    },
    port,
    revocations: (body, from) => revocations.serve(body, from),
    sealingKey: (body, from) => {
      if (sealing === undefined) throw new Error('this gateway is no server');
      if (!isEncrypted) throw new Error(plaintextProblem);
      return sealing.keyFor(body, from);
    },
    start: () => {
      if (!enabled && !followsSource) return;
      run().catch(defect);
      every(expiryMs, expire);
      if (sealing !== undefined) every(repairMs, () => sealing.repair());
      if (staleLimit !== undefined) every(staleLimit.renewMs, () => staleLimit.renew());
    },
    stop: () => stopped.abort(),
  };
}

/** Where the ACLs are a copy, what is missing in this datacenter may exist at their home: catching up includes one comparison with it. */
function catchUpWithHome(
  { fleet, store, home }: AclParts,
  here: CatchUp,
): Pick<CatchUp, 'isAlone' | 'round'> {
  const there = new CatchUp({
    confirm: async () => {
      const follow = followOfAcls(store);
      const reason = follow && (await home?.catchUp(follow));
      if (follow === undefined || reason === undefined) return { kind: 'confirmed' };
      return { kind: 'unconfirmed', zone: '', owner: `datacenter ${follow.home}`, reason };
    },
    isAlone: () => followOfAcls(store) === undefined,
    monoMs: fleet.clock.monoMs,
    sleep: fleet.clock.sleep,
  });
  return {
    get isAlone() {
      return here.isAlone && there.isAlone;
    },
    round: () =>
      there.isAlone ? here.round() : Promise.all([here.round(), there.round()]).then(([a, b]) => a ?? b),
  };
}

/** Their code is loaded with the first login: few gateways ever see one. */
async function openLoginMethods({ store, fleet }: AclParts): ReturnType<AclPort['loginMethods']> {
  const [{ LoginMethods }, { askJson }] = await Promise.all([
    import('./login/login-methods.ts'),
    import('./login/ask-json.ts'),
  ]);
  return new LoginMethods(askJson, fleet.clock.fleetMs, (stored) => unseal(store, stored));
}

/** Whether the fleet's own ACLs are in force, rather than those of the Consul that is being migrated. */
function usesOwnAcls({ store, config }: AclParts): boolean {
  if (getAcl(store, 'bootstrap', '') !== undefined) return true;
  if (!config.fleetAcl.enabled || config.migration.sources.length > 0) return false;
  return phaseRules(store).length === 0 || migrationSource(store)?.acl === 'off';
}

/** The default policy of the Consul that the fleet migrates from. Undefined: there is none, or it has no ACLs. */
function sourcePolicy(store: Store): DefaultPolicy | undefined {
  const acl = migrationSource(store)?.acl;
  return acl === 'off' ? undefined : acl;
}

/** A gateway whose configuration says nothing about ACLs denies what it cannot take from Consul. */
function defaultPolicyOf({ store, config: { fleetAcl } }: AclParts): DefaultPolicy {
  if (fleetAcl.isPolicyUnset !== true) return fleetAcl.defaultPolicy;
  return (
    sourcePolicy(store) ??
    (fleetAcl.followsSource === true && !fleetAcl.enabled ? 'deny' : fleetAcl.defaultPolicy)
  );
}

/** Resolves if this gateway founds the datacenter after its start: no ACL can be missing then, whoever else responds. */
function untilFounded({ fleet, loop, store }: AclParts): Promise<undefined> {
  return new Promise((resolve) => {
    if (fleet.isComplete) return;
    const stop = loop.onCommit(() => {
      if (!fleet.isComplete) return;
      stop();
      // The founder has written the first grant, to itself or to its group.
      const grant = store.get(Kind.zone, '');
      if (grant && fleet.writer(grant.origin)?.origin === fleet.self('lan').facts.origin) resolve(undefined);
    });
  });
}

/** Whether this replica is complete, and has all that its neighbours have. It then accepts no token that they know to be revoked. */
async function hasAllOfRegion(fleet: GossipFleet): Promise<boolean> {
  const { region } = fleet.self('lan').facts;
  if (!fleet.isComplete) return false;
  const { kind } = await fleet.confirm({ kind: 'sessions', region });
  return kind === 'confirmed' && otherServers(fleet).some(({ facts }) => facts.region === region);
}

/** Resolves once this replica has all ACLs that there were or, while other regions are away, all that its region has. */
async function untilComplete(
  fleet: GossipFleet,
  store: Store,
  catchUp: CatchUp,
  founded: Promise<undefined>,
  stopped: AbortSignal,
): Promise<void> {
  const { clock } = fleet;
  const hadAll = store.getMeta(completeName) !== undefined;
  const startedMs = clock.monoMs();
  while ((await Promise.race([founded, catchUp.round()])) !== undefined) {
    if (clock.monoMs() - startedMs > aloneMsMax && (hadAll || (await hasAllOfRegion(fleet)))) break;
    await clock.sleep(retryMs);
    stopped.throwIfAborted();
  }
  if (!hadAll && !stopped.aborted) store.transact(() => store.setMeta(completeName, '1'));
}
