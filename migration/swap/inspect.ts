import { accessSync, constants, existsSync, readFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import type { AgentTokens } from '../../compat/acl/agent-tokens.ts';
import { checkValueOf } from '../../compat/agent/local-entries.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { hostState } from '../../compat/light/host-state.ts';
import type { HostFacts } from '../operators/host-facts.ts';
import { flagFindings, pathFindings, withConsulHcl } from './command-line.ts';
import { readConsulFiles, type Registrations } from './consul-files.ts';
import type { ConsulProcess } from './consul-process.ts';
import {
  blocks,
  checkFindings,
  consulFindings,
  eventFindings,
  type Finding,
  identityFindings,
  loses,
  nameFindings,
  note,
  runningFindings,
  servingFindings,
  unmovableFindings,
} from './findings.ts';
import { forwardedSettingsFindings } from './forwarded-settings.ts';
import type { Gateways, Write } from './gateways.ts';
import { hostRegistrations, probeOnce, type Results } from './host.ts';
import { inspectKeeping } from './inspect-keeping.ts';
import type { Running, RunningAgent, Self } from './running-agent.ts';
import { createdFiles, unwritableFile } from './agent-paths.ts';
import { unitFindings } from './inspect-unit.ts';
import { settingsFindings, tokenFindings } from './inspect-settings.ts';

/** The two sides of a swap. */
export interface Sides {
  readonly config: AgentConfig;
  readonly tokens: AgentTokens;
  readonly agent: RunningAgent;
  readonly gateways: Gateways;
  /** The `DebugConfig` that a light agent would show. */
  readonly settings: (config: AgentConfig) => object;
  /** Why a light agent with this configuration would not start on this host. */
  readonly startProblems: () => Promise<readonly (string | undefined)[]>;
}

export interface Inspection {
  readonly findings: readonly Finding[];
  readonly host: Registrations;
  /** What the checks start with: Consul's result, else that of a run by this process. */
  readonly results: Results;
  /** Undefined: the gateways do not tell, or migrate nothing. */
  readonly facts: HostFacts | undefined;
  /** The process to kill, if the swap keeps the node. */
  readonly consul?: ConsulProcess | undefined;
}

export interface Intent {
  /** With a running agent: the operator asks for it. Without one: an interrupted swap has killed the agent. */
  readonly keepsNode: boolean;
  readonly isDryRun: boolean;
}

export const nodeToken = (tokens: AgentTokens): string => tokens.get('agent') || tokens.get('default');

/** Looks at everything that a swap depends on, and changes nothing. `self`: undefined if Consul's agent does not run. */
export async function inspect(
  sides: Sides,
  self: Self | undefined,
  { keepsNode, isDryRun }: Intent,
): Promise<Inspection> {
  const { config, tokens, agent } = sides;
  const files = readConsulFiles(config);
  const host = hostRegistrations(config, files);
  const ofHost = [
    ...(self ? identityFindings(config, nodeIdOf(config), self) : []),
    ...(await startFindings(sides)),
  ];
  const ofSettings =
    self === undefined || self.Config.Server
      ? []
      : [
          ...pathFindings(config),
          ...(self.isFromFiles === true ? flagFindings(config) : []),
          ...settingsFindings(
            config,
            { ...(self.isFromFiles && sides.settings(await withConsulHcl(config))), ...self.DebugConfig },
            sides.settings(config),
          ),
          ...(await tokenFindings(sides)),
        ];
  // Nothing else can be trusted, and the checks may be those of another host.
  if (ofHost.length > 0)
    return { findings: [...ofHost, ...ofSettings], host, results: new Map(), facts: undefined };

  const writes = writesByToken(config, tokens, host);
  const running = self && (await agent.running([...writes.keys()]));
  const [probed, { facts, findings: ofGateways }] = await Promise.all([
    probeOnce(config, host.checks),
    askGateways(sides, host, writes),
  ]);
  const results = new Map([...probed, ...(running?.results ?? [])]);
  if (self === undefined || running === undefined) {
    // There is nothing to lose by starting, unless the configuration only misses an agent that does run.
    const notes = [...unmovableFindings(files, host), ...ofGateways].map(({ text }) => note(text));
    if (keepsNode) return { findings: notes, host, results, facts };
    // This harms the instances of other hosts too.
    const findings = [...nameFindings(facts), ...notes];
    const missed = loses(
      `Consul counts its agent of this name as alive, but nothing listens at ${agent.address}: pass the flags that it was ` +
        'started with, or wait until Consul has noticed its end',
    );
    return {
      findings: facts?.consul?.isAgentAlive === true ? [missed, ...findings] : findings,
      host,
      results,
      facts,
    };
  }
  const isBlocked = ofGateways.some(({ level }) => level === 'blocks');
  const holders = isBlocked ? [] : await sides.gateways.holders(agent.tokens);
  const isNeeded = facts !== undefined && facts.phase !== 'final';
  const keeping =
    keepsNode && isNeeded ? await inspectKeeping(config, self, facts, { holders, isDryRun }) : undefined;
  const unneeded = keepsNode
    ? [note('-keep-node has no effect, because Consul does not serve a catalog that is migrated')]
    : [];
  const findings = [
    ...(agent.mayLeave || (keepsNode && (isNeeded || isBlocked)) ? [] : [blocks(agent.leaveProblem)]),
    ...ofGateways,
    ...(isBlocked
      ? []
      : (keeping?.findings ?? [...unneeded, ...consulFindings(facts, holders), ...nameFindings(facts)])),
    ...(await unitFindings(config, isDryRun)),
    ...eventFindings(config, facts),
    ...ofSettings,
    ...forwardedSettingsFindings(config, isNeeded ? facts.consul?.settings : undefined),
    ...(isNeeded && facts.consul !== null && facts.consul.settings === undefined
      ? [
          note(
            "the gateways do not tell the limits and blocked endpoints of Consul's servers, which will apply to this host's requests",
          ),
        ]
      : []),
    ...servingFindings(config),
    ...unmovableFindings(files, host),
    ...(await lastingDifferences(config, runningFindings(self, running, host, files), async () => [
      await agent.identify(),
      await agent.running([...writes.keys()]),
    ])),
    ...checkFindings(running.results, probed),
  ];
  return { findings, host, results, facts, consul: keeping?.consul };
}

const serviceIn = ({ services }: Registrations, id: string) => services.find(({ value }) => value.id === id);

const looksMax = 10;
const lookMs = 50;

/**
 * Those of `runningFindings` that every further reading shows too. A program may change a registration between the reading of
 * Consul's files and that of its API, and the swap follows such changes.
 */
export async function lastingDifferences(
  config: AgentConfig,
  found: readonly Finding[],
  ask: () => Promise<readonly [Self, Running]>,
): Promise<readonly Finding[]> {
  let lasting = found;
  for (let looks = 1; lasting.length > 0 && looks < looksMax; looks += 1) {
    await delay(lookMs);
    const before = readConsulFiles(config);
    const [self, running] = await ask();
    const files = readConsulFiles(config);
    // A service that keeps changing differs in every reading.
    const services = Object.fromEntries(
      Object.entries(running.services).filter(([id]) =>
        isDeepStrictEqual(serviceIn(before, id), serviceIn(files, id)),
      ),
    );
    const now = runningFindings(self, { ...running, services }, hostRegistrations(config, files), files);
    lasting = lasting.filter(({ text }) => now.some((each) => each.text === text));
  }
  return lasting;
}

export function nodeIdOf({ nodeId, dataDir = '' }: AgentConfig): string {
  const file = join(dataDir, 'node-id');
  return nodeId ?? (existsSync(file) ? readFileSync(file, 'utf8').trim().toLowerCase() : '');
}

/** What would keep the light agent from starting, or from listening once Consul's agent is gone. */
export async function startFindings({
  config,
  startProblems,
}: Pick<Sides, 'config' | 'startProblems'>): Promise<readonly Finding[]> {
  const { httpListeners, httpsListeners, dnsListeners, dataDir = '' } = config;
  const tcp = [...httpListeners, ...httpsListeners, ...dnsListeners].filter((each) => each.kind === 'tcp');
  const problems = [
    ...(await startProblems()),
    ...createdFiles(config).map((file) => unwritableFile(...file)),
    ...(await Promise.all(tcp.map(listenProblem))),
  ];
  try {
    if (existsSync(dataDir)) accessSync(dataDir, constants.W_OK);
  } catch {
    problems.push(`cannot write to ${dataDir}: run the swap as the user that runs Consul's agent`);
  }
  return problems.flatMap((problem) => (problem === undefined ? [] : blocks(problem)));
}

/** The system reports a missing permission or address before it reports that Consul's agent has the port. */
function listenProblem({
  host,
  port,
}: {
  readonly host: string;
  readonly port: number;
}): Promise<string | undefined> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', ({ code }: NodeJS.ErrnoException) => {
      const hint =
        code === 'EACCES' ? 'ports below 1024 need CAP_NET_BIND_SERVICE' : 'check client_addr and addresses';
      resolve(code === 'EADDRINUSE' ? undefined : `cannot listen on ${host}:${port} (${code}): ${hint}`);
    });
    server.listen({ host, port }, () => server.close(() => resolve(undefined)));
  });
}

/** What each token must be allowed to write, and for which entry. */
type Writes = ReadonlyMap<string, ReadonlyMap<string, { readonly write: Write; readonly owner: string }>>;

function writesByToken(
  { nodeName }: AgentConfig,
  tokens: AgentTokens,
  { services, checks }: Registrations,
): Writes {
  const serviceOf = (id: string) => services.find(({ value }) => value.id === id)?.value;
  const state = hostState(
    {
      node: { node: nodeName, id: '', address: '', taggedAddresses: null, meta: null },
      services,
      checks: checks.map((registered) => ({
        registered,
        value: checkValueOf(nodeName, registered, serviceOf(registered.definition.serviceId)),
      })),
    },
    (name) => tokens.get(name),
  );
  const writes = new Map<string, Map<string, { write: Write; owner: string }>>();
  const add = (token: string, write: Write, owner: string): void => {
    const own = writes.get(token) ?? new Map();
    writes.set(token, own.has(write.join()) ? own : own.set(write.join(), { write, owner }));
  };
  add(nodeToken(tokens), ['node', nodeName], 'the agent');
  for (const { value, token } of state.services)
    add(token, ['service', value.service], `service ${JSON.stringify(value.id)}`);
  for (const { value, token } of state.checks) {
    const write: Write = value.serviceId === '' ? ['node', nodeName] : ['service', value.serviceName];
    add(token, write, `check ${JSON.stringify(value.checkId)}`);
  }
  return writes;
}

async function askGateways(
  { gateways, tokens }: Sides,
  host: Registrations,
  writes: Writes,
): Promise<Pick<Inspection, 'facts' | 'findings'>> {
  const { isFound, areFull, problems } = await gateways.choose();
  if (!isFound)
    return { facts: undefined, findings: [blocks(`no gateway takes light agents: ${problems.join('; ')}`)] };
  const findings = problems.map((problem) => note(`a gateway is not ready: ${problem}`));
  if (areFull)
    findings.push(
      loses(
        "the cores of this host's gateways are full, so its clients would wait, and would slow the others down. " +
          '"grapevine top" shows the busiest clients: slow them down, or give the gateways more CPU',
      ),
    );
  for (const [token, needed] of writes) {
    const denied = await gateways.denied(
      token,
      [...needed.values()].map(({ write }) => write),
    );
    if (!denied.ok)
      return { facts: undefined, findings: [blocks(`permissions cannot be checked: ${denied.error}`)] };
    for (const [resource, name] of denied.value) {
      const { owner } = needed.get([resource, name].join()) ?? {};
      const text = `the token of ${owner} lacks ${resource}:write on ${JSON.stringify(name)}`;
      const unkept = 'Tokens that were set by API are kept only with acl.enable_token_persistence';
      findings.push(
        owner === 'the agent'
          ? blocks(`${text}: set acl.tokens.agent. ${unkept}`)
          : loses(`${text}, so it would not be published`),
      );
    }
  }
  if (findings.some(({ level }) => level === 'blocks')) return { facts: undefined, findings };
  const facts = await gateways.hostFacts(nodeToken(tokens), [
    ...new Set(host.services.map(({ value }) => value.service)),
  ]);
  if (facts.ok) return { facts: facts.value, findings };
  return {
    facts: undefined,
    findings: [...findings, blocks(`the gateways do not tell what Consul has of this host: ${facts.error}`)],
  };
}
