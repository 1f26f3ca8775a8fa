import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { AccessControl } from '../../compat/acl/access-control.ts';
import { AgentTokens } from '../../compat/acl/agent-tokens.ts';
import { CatchUp } from '../../compat/acl/catch-up.ts';
import { FleetAccess } from '../../compat/acl/fleet-access.ts';
import { Sealing } from '../../compat/acl/sealing.ts';
import { allReadSealed, otherMembers, otherServers } from '../../compat/acl/servers.ts';
import { StaleLimit } from '../../compat/acl/stale-limit.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import type { FleetPort } from '../../compat/fleet/fleet-port.ts';
import type { GossipFleet } from '../../compat/fleet/gossip-fleet.ts';
import { isLive } from '../../compat/fleet/member-status.ts';
import type { AclPort } from '../../compat/routes/acl/acl-port.ts';
import type { GatewayFacts } from '../../compat/routes/context.ts';
import { goTimeMs } from '../../compat/wire/go-time.ts';
import type { Log } from '../../src/io/host/logging.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import { inTurns, type InTurn } from '../../compat/watch/in-turns.ts';
import type { DriveLoop } from '../../src/runtime/drive-loop.ts';
import { unseal } from '../../src/state/acl/secrets.ts';
import { findAcl, getAcl, tokensOver } from '../../src/state/acl/values.ts';
import type { Command, CommandOutcome, Propose } from '../../src/state/command.ts';
import { migrationSource, phaseRules } from '../../src/state/migration/rules.ts';
import type { Store } from '../../src/state/store.ts';
import { topic } from '../../src/state/topics.ts';
import { handOn } from '../../compat/fleet/other-datacenter.ts';

export interface AclParts {
  readonly config: Pick<AgentConfig, 'acl' | 'fleetAcl' | 'server' | 'dataDir' | 'stateInMemory'> & {
    readonly migration: Pick<AgentConfig['migration'], 'sources'>;
    readonly gossip: Pick<AgentConfig['gossip'], 'encryptVerifyOutgoing'>;
  };
  readonly gateway: GatewayFacts;
  readonly store: Store;
  readonly loop: Pick<DriveLoop, 'onCommit'>;
  /** Left out: all tokens are read at once. */
  readonly inTurn?: InTurn;
  readonly fleet: GossipFleet;
  readonly propose: Propose;
  readonly tokens: AgentTokens;
  /** What the source of a migration allows: it counts until the fleet has ACLs of its own. */
  readonly source: AccessControl;
  readonly newId: () => string;
  readonly randomBytes: (count: number) => Uint8Array;
  readonly random: () => number;
  readonly log: Pick<Log, 'warn' | 'error'>;
}

export interface Acl {
  readonly access: AccessControl;
  readonly port: AclPort;
  /** Answers another server that asks for a key. @throws where it gets none */
  readonly sealingKey: (body: Uint8Array, from: string) => Uint8Array;
  start(): void;
  stop(): void;
}

/** In the database: this gateway once had all ACLs of its fleet. */
const completeName = 'acl-complete';
/** A gateway that had them and reaches no other one goes on with what it has after this. */
const aloneMsMax = 5000;
const retryMs = 200;
const expiryMs = 30_000;
/** So many deletions fill one log entry. */
const expiredAtOnce = 128;
const repairMs = 2000;

const monoMs = (): number => performance.now();
/** By the global timers, which the simulator replaces. */
const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

/** The fleet's own access control lists: who may do what at this gateway, and the endpoints that change them. */
export function openAcl(parts: AclParts): Acl {
  const { config, gateway, store, loop, fleet, tokens, source, log } = parts;
  const { defaultPolicy, enabled, staleMsMax } = config.fleetAcl;
  let isOn = countsHere(parts);
  if (isOn && !enabled) {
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
  const catchUp = new CatchUp({
    // Any gateway may have made a token at a login. The owner of the root zone made all others, and may be away.
    confirm: async () => {
      const answers = await Promise.all([fleet.confirm({ kind: 'sessions' }), confirmRoot()]);
      return answers.find(({ kind }) => kind === 'unconfirmed') ?? { kind: 'confirmed' };
    },
    isAlone: () => fleet.members('lan').length <= 1,
    monoMs,
    sleep,
  });
  const staleLimit =
    staleMsMax > 0 ? new StaleLimit({ staleMsMax, confirm: confirmRoot, monoMs }) : undefined;
  const own = new FleetAccess({
    view: store,
    datacenter: gateway.datacenter,
    nodeName: gateway.nodeName,
    tokens,
    catchUp,
    defaultPolicy,
    downPolicy: config.acl.downPolicy,
    keyListPolicy: config.acl.keyListPolicy,
    nowMs: Date.now,
    staleLimit,
  });
  const stopHearing = loop.onCommit((touched) => {
    if (touched.has(topic.acl) || touched.has(topic.migration)) isOn = countsHere(parts);
    own.touch(touched);
    sealing?.touch(touched);
  });
  const stopped = new AbortController();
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
    defaultPolicy,
    downPolicy: config.acl.downPolicy,
    agentTokens: tokens,
    keyListPolicy: config.acl.keyListPolicy,
    get isComplete() {
      return own.isComplete;
    },
    get needsServer() {
      return enabled && sealing === undefined && allReadSealed(fleet);
    },
    get fetchingKeys() {
      return sealing?.fetching;
    },
    askServer: (request) => {
      const [server] = otherServers(fleet);
      // Nothing is sent in plain text: the request may hold a secret.
      if (!isEncrypted && server !== undefined) return Promise.reject(new Error(plaintextProblem));
      return server === undefined
        ? Promise.reject(new Error(noServerProblem))
        : handOn(fleet, 'lan', server, request);
    },
    propose: async (command) => {
      const outcome = await propose((await sealing?.sealed(command)) ?? command);
      await sealing?.fetching;
      return outcome;
    },
    catchUp: async () => {
      const problem = await catchUp.round();
      await sealing?.fetching;
      return problem;
    },
    bootstrapProblem: () => bootstrapProblem(store, fleet),
    writeProblem: () => (enabled ? writeProblem(fleet, isEncrypted) : disabledProblem),
    loginMethods: () => (loginMethods ??= openLoginMethods(store)),
    ...resetFile(config),
  };
  const run = async (): Promise<void> => {
    await untilComplete(store, catchUp, stopped.signal);
    await staleLimit?.renew();
    own.becameComplete();
    // As in Consul, only servers take this setting.
    if (config.server) await makeInitialToken(parts, port, () => isOn, stopped.signal);
  };
  const expire = async (): Promise<void> => {
    const ownsRoot = fleet.zones().find(({ prefix }) => prefix === '')?.ownerId === gateway.nodeId;
    const over = ownsRoot ? await inTurns(tokensOver(store, Date.now()), parts.inTurn) : [];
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
      resolve: (secret) => (isOn ? own.resolve(secret) : source.resolve(secret)),
    },
    port,
    sealingKey: (body, from) => {
      if (sealing === undefined) throw new Error('this gateway is no server');
      if (!isEncrypted) throw new Error(plaintextProblem);
      return sealing.keyFor(body, from);
    },
    start: () => {
      if (!enabled) return;
      run().catch(defect);
      every(expiryMs, expire);
      if (sealing !== undefined) every(repairMs, () => sealing.repair());
      if (staleLimit !== undefined) every(staleLimit.renewMs, () => staleLimit.renew());
    },
    stop: () => {
      stopped.abort();
      stopHearing();
    },
  };
}

/** Their code is loaded with the first login: few gateways ever see one. */
async function openLoginMethods(store: Store): ReturnType<AclPort['loginMethods']> {
  const [{ LoginMethods }, { askJson }] = await Promise.all([
    import('../../compat/acl/login/login-methods.ts'),
    import('../../compat/acl/login/ask-json.ts'),
  ]);
  return new LoginMethods(askJson, Date.now, (stored) => unseal(store, stored));
}

/** Whether the fleet's own ACLs are in force, rather than those of a source that it is moved away from. */
function countsHere({ store, config }: AclParts): boolean {
  if (getAcl(store, 'bootstrap', '') !== undefined) return true;
  if (!config.fleetAcl.enabled || config.migration.sources.length > 0) return false;
  return phaseRules(store).length === 0 || migrationSource(store)?.acl === 'off';
}

/** Why no token may be written now. */
function writeProblem(fleet: FleetPort, isEncrypted: boolean): string | undefined {
  const others = otherMembers(fleet);
  const open = others.filter(({ facts }) => !enforcesAcls(facts.tags)).map(({ facts }) => facts.name);
  if (open.length > 0) {
    return (
      `ACLs cannot be written before every gateway enforces them: ${open.join(', ')} would not. Set ` +
      'acl { enabled = true } there, with a version that has it'
    );
  }
  return others.length > 0 && !isEncrypted ? plaintextProblem : undefined;
}

/** After a takeover two gateways may own the root zone, and each would hand out a first token. */
function bootstrapProblem(store: Store, fleet: FleetPort): string | undefined {
  if (getAcl(store, 'bootstrap', '') !== undefined) return undefined;
  if (fleet.zones().find(({ prefix }) => prefix === '')?.cause !== 'taken-over') return undefined;
  const away = otherMembers(fleet)
    .filter((member) => !isLive(member))
    .map(({ facts }) => facts.name);
  if (away.length === 0) return undefined;
  return (
    `the root zone was taken over, and ${away.join(', ')} may have bootstrapped the ACLs. ` +
    'Wait until they are back, or remove them with `grapevine force-leave`'
  );
}

/** Resolves once this replica has all ACLs that there were. */
async function untilComplete(store: Store, catchUp: CatchUp, stopped: AbortSignal): Promise<void> {
  const hadAll = store.getMeta(completeName) !== undefined;
  const startedMs = performance.now();
  while ((await catchUp.round()) !== undefined) {
    if (hadAll && performance.now() - startedMs > aloneMsMax) return;
    await sleep(retryMs);
    stopped.throwIfAborted();
  }
  if (!hadAll && !stopped.aborted) store.transact(() => store.setMeta(completeName, '1'));
}

/** Makes the token of `acl.tokens.initial_management` once that is possible. */
async function makeInitialToken(
  { config, store, newId, log }: AclParts,
  port: AclPort,
  isOn: () => boolean,
  stopped: AbortSignal,
): Promise<void> {
  const secretId = config.fleetAcl.initialManagementToken;
  const isMissing = (): boolean => secretId !== '' && findAcl(store, 'token', secretId) === undefined;
  let told = '';
  while (isMissing()) {
    let problem = port.writeProblem();
    if (isOn() && problem === undefined) {
      const createTime = goTimeMs(Date.now());
      const order = { kind: 'acl-bootstrap', by: 'configured', accessorId: newId(), resetIndex: 0 } as const;
      const outcome = await port.propose({ ...order, secretId, createTime });
      if (outcome.kind === 'refused') problem = outcome.message;
    }
    if (problem !== undefined && problem !== told) {
      told = problem;
      log.warn(`the token of acl.tokens.initial_management is not made yet: ${problem}`);
    }
    if (isMissing()) await sleep(retryMs);
    stopped.throwIfAborted();
  }
}

/** Consul's file that allows to bootstrap once more: who can write into the data directory may take the fleet over. */
function resetFile({
  dataDir,
  stateInMemory,
}: AclParts['config']): Pick<AclPort, 'resetIndex' | 'resetDone'> {
  const file = stateInMemory || dataDir === undefined ? undefined : join(dataDir, 'acl-bootstrap-reset');
  return {
    resetIndex: () => {
      if (file === undefined || !existsSync(file)) return 0;
      const index = Number(readFileSync(file, 'utf8').trim());
      return Number.isSafeInteger(index) && index > 0 ? index : 0;
    },
    resetDone: () => {
      if (file !== undefined) rmSync(file, { force: true });
    },
  };
}

const disabledProblem =
  'ACLs cannot be written through a gateway that would not enforce them: set acl { enabled = true } here, and restart it';

const noServerProblem = 'only gateways with server = true handle secrets, and none of them can be reached';

const plaintextProblem =
  'ACLs hold secrets, which do not travel over gossip that is not encrypted: give all gateways one key with -encrypt ' +
  '(`grapevine keygen` prints one), and leave encrypt_verify_outgoing on';

function enforcesAcls(tags: Readonly<Record<string, string>>): boolean {
  return tags['acls'] === '1';
}

/** Why a gateway must not join a fleet that has ACLs; undefined: it may. */
export function aclJoinProblem(
  store: Store,
  tags: Readonly<Record<string, string>>,
  encrypted: boolean,
): string | undefined {
  if (getAcl(store, 'bootstrap', '') === undefined) return undefined;
  if (!encrypted) return plaintextProblem;
  return enforcesAcls(tags)
    ? undefined
    : 'this fleet has access control lists, which it would not enforce: set acl { enabled = true } there, with a version ' +
        'that has it';
}

export function agentTokens({ acl, fleetAcl, dataDir, stateInMemory }: AgentConfig): AgentTokens {
  const configured = {
    default: acl.defaultToken,
    agent_recovery: acl.recoveryToken,
    // Without one of its own DNS has the default token, also once that is set over HTTP.
    dns: acl.dnsToken === acl.defaultToken ? '' : acl.dnsToken,
    agent: fleetAcl.agentToken,
    replication: fleetAcl.replicationToken,
    config_file_service_registration: fleetAcl.configFileToken,
  };
  return new AgentTokens(configured, fleetAcl.persistsTokens && !stateInMemory ? dataDir : undefined);
}
