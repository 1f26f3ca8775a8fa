import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import type { HostFacts } from '../operators/host-facts.ts';
import { gatewayHealthCheck } from '../consul/rules/gateway-nodes.ts';
import { agentDatabaseFile } from '../../src/io/host/data-dir.ts';
import type { Log } from '../../src/io/host/logging.ts';
import { replaceFile } from '../../src/io/host/replace-file.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import { authorityOf } from '../../src/state/migration/phases.ts';
import { findConsulProcess } from './consul-process.ts';
import { sessionFindings } from './findings.ts';
import { AgentFileFollower } from './agent-file-follower.ts';
import { nodeToken, type Inspection, type Sides } from './inspect.ts';
import type { LocalAgent } from '../../compat/agent/local-agent.ts';
import type { EventLog } from '../../compat/events/event-log.ts';
import type { Publication } from '../../compat/light/gateway-link.ts';
import type { Placeholder } from './placeholder.ts';
import { lastRunFile } from '../../compat/agent/last-run.ts';

// A swap replaces the Consul agent of a host by a light agent.
//
// Promise: the host's services stay in both catalogs throughout, and its checks keep their results.
//
// Invariant: until step 3 Consul's agent is untouched, and a failure withdraws the light agent.
//
// Mechanism: inspect.ts first finds what speaks against the swap, and changes nothing. Then:
//
//   1. The light agent takes over the registrations and the results of the checks. It opens no port.
//   2. It publishes them, and waits until Consul shows them under grapevine-NAME.
//   3. Consul's agent leaves. Consul removes NAME.
//   4. Once its port is closed, its files are read a last time, and the light agent listens.
//
// During 2 and 3 programs still use Consul's agent, so its files are followed.
//
// With -keep-node the light agent publishes nothing while Consul's agent runs, since both would write one node:
//
//   2. The host is recorded as kept. After a crash Consul's agent still runs, and the swap starts over.
//   3. Consul's agent is killed, and the placeholder starts. After a crash the next start begins with the placeholder.
//   4. Consul's files are read a last time. The light agent publishes and listens.

/** A light agent that has opened its database, and neither publishes nor listens yet. */
export interface NewAgent {
  readonly local: LocalAgent;
  readonly events: Pick<EventLog, 'witness'>;
  /** Starts to publish at the gateways. It may be called again. */
  attach(): void;
  /** Resolves after the next attempt to publish all that the agent has. */
  published(): Promise<Publication>;
  /** A GET at a gateway. It needs no attachment. */
  get(path: string, token: string, signal?: AbortSignal): Promise<unknown>;
  listen(): Promise<void>;
  stop(leaves: boolean): Promise<unknown>;
}

export interface TakeOverOptions extends Sides {
  readonly inspection: Inspection;
  readonly placeholder: Placeholder;
  readonly isConsulRunning: boolean;
  readonly isForced: boolean;
  /** Withdraws the swap before step 3. Its reason is the name of a signal. */
  readonly interrupted: AbortSignal;
  /** For step 2, and again for the ports. */
  readonly timeoutMs: number;
}

const followMs = 200;
const connectMsMax = 3000;
/** A killed agent closes its ports well within this time. */
const deathMsMax = 1000;
/** Programs on this host find the ports closed for about this long, and then for as long as listening takes. */
const portMs = 5;

/** While this file exists, Consul's files are newer than the light agent's database. */
export const progressFile = ({ dataDir = '' }: AgentConfig): string => join(dataDir, 'swap-in-progress');

/** Whether the light agent's own database has the host's registrations. */
export function isSwapped(config: AgentConfig): boolean {
  return existsSync(join(config.dataDir ?? '', agentDatabaseFile)) && !existsSync(progressFile(config));
}

/** Starts a light agent in the place of Consul's. @throws StartupError */
export async function takeOver<Agent extends NewAgent>(
  openAgent: () => Promise<Agent>,
  log: Log,
  options: TakeOverOptions,
): Promise<Agent> {
  const { config, inspection, isConsulRunning, placeholder } = options;
  // Before the database exists, or a crash would leave an empty one that counts as swapped.
  replaceFile(progressFile(config), '');
  // The results that the swap takes over are fresh, whenever an earlier light agent ran.
  rmSync(join(config.dataDir ?? '', lastRunFile), { force: true });
  const light = await openAgent();
  const follower = new AgentFileFollower(() => config, light.local);
  try {
    await follower.begin(inspection.results);
    checkNotInterrupted(options);
    if (inspection.consul !== undefined) {
      // Over a far link, choosing a gateway and connecting to it takes longer than a resolver waits. This request has no
      // priority, so it opens the connection that DNS will use.
      await light.get(
        '/v1/status/peers',
        '',
        AbortSignal.any([options.interrupted, AbortSignal.timeout(connectMsMax)]),
      );
      await follower.follow();
      checkNotInterrupted(options);
      await continueEventTime(light, options);
      await replaceConsul(inspection.consul.pid, options, log);
    } else if (!placeholder.isKept) {
      light.attach();
      if (isConsulRunning) {
        await untilPublished(light, follower, options, log);
        await continueEventTime(light, options);
        await dismissConsul(follower, options, log);
      }
    }
  } catch (error) {
    if (isConsulRunning) await placeholder.remove();
    await light.stop(!placeholder.isKept);
    if (!(error instanceof StartupError) || !isConsulRunning) throw error;
    throw new StartupError(`the swap was withdrawn, and Consul's agent keeps running: ${error.message}`);
  }
  try {
    await follower.follow();
    rmSync(progressFile(config));
    light.attach();
    await listen(light, options.timeoutMs);
  } catch (error) {
    await light.stop(false);
    throw error;
  }
  log.info('this host is swapped');
  if (options.interrupted.aborted && options.interrupted.reason !== 'SIGALRM')
    log.warn(
      "the signal came after Consul's agent was ended, so the light agent keeps running. Another signal stops it",
    );
  return light;
}

function checkNotInterrupted({ interrupted }: TakeOverOptions): void {
  if (interrupted.aborted) throw new StartupError(`it was interrupted by ${String(interrupted.reason)}`);
}

/** The host's handlers may remember the `LTime` of events that no gateway has seen. Serf tells the time of the next event. */
async function continueEventTime({ events }: NewAgent, { agent }: TakeOverOptions): Promise<void> {
  const { Stats } = await agent.identify();
  events.witness(Number(Stats.serf_lan?.event_time) - 1);
}

/** It throws only while Consul's agent runs. */
async function replaceConsul(
  pid: number,
  { config, placeholder, agent }: TakeOverOptions,
  log: Log,
): Promise<void> {
  const found = findConsulProcess(config);
  if (!found.ok || found.value.pid !== pid) throw new StartupError("Consul's agent was restarted meanwhile");
  placeholder.record();
  log.info({ pid }, "replacing Consul's agent with the placeholder");
  process.kill(pid, 'SIGKILL');
  for (
    const dueMs = performance.now() + deathMsMax;
    performance.now() < dueMs && (await agent.isListening());
  )
    await delay(portMs);
  placeholder.keepAlive(log);
}

async function untilPublished(
  light: NewAgent,
  follower: AgentFileFollower,
  options: TakeOverOptions,
  log: Log,
): Promise<void> {
  const { gateways, tokens, inspection, isForced, timeoutMs } = options;
  const { phase = null, consul = null } = inspection.facts ?? {};
  // Otherwise the operator has accepted that Consul will not show the host.
  const awaitsConsul = phase !== 'final' && consul?.missingRights.length === 0;
  const obstacle = async (): Promise<string | undefined> => {
    const publication = await light.published();
    if (publication.kind === 'failed') return publication.problem;
    const [blocked] = publication.blocked;
    if (blocked !== undefined && !isForced)
      return `${blocked.what} ${JSON.stringify(blocked.id)}: ${blocked.why}`;
    if (!awaitsConsul) return undefined;
    const facts = await gateways.hostFacts(nodeToken(tokens));
    if (!facts.ok) return facts.error;
    const sessions =
      isForced || !facts.value
        ? []
        : sessionFindings(facts.value, await gateways.holders(options.agent.tokens));
    const session = sessions.find(({ level }) => level === 'loses');
    return session?.text ?? unshown(light, publication.blocked, facts.value);
  };

  for (let last = '', dueMs = performance.now() + timeoutMs; ; await delay(followMs)) {
    await follower.follow();
    const why = await obstacle();
    checkNotInterrupted(options);
    if (why === undefined) return;
    if (why !== last) log.info({ for: why }, 'waiting');
    last = why;
    if (performance.now() < dueMs) continue;
    // After the cutover, withdrawing would remove the host from the catalog that counts.
    const counts =
      phase !== null && authorityOf(phase) === 'here' && (await light.published()).kind === 'published';
    if (!counts) throw new StartupError(`after ${timeoutMs / 1000} s, ${why}`);
    return log.warn({ why }, 'going on, because the gateways own the catalog');
  }
}

/** What Consul's clients would miss if Consul's agent left now. */
function unshown(
  { local }: NewAgent,
  blocked: readonly { readonly id: string }[],
  facts: HostFacts | undefined,
): string | undefined {
  const hint = '("grapevine migrate status" may say why)';
  if (!facts?.consul) return `Consul's servers do not respond to the gateways ${hint}`;
  const { services, checks } = facts.consul;
  if (checks[gatewayHealthCheck] !== 'passing') return `Consul does not show the light agent's node ${hint}`;
  const own = local.published();
  const isPublished = (id: string): boolean => blocked.every((each) => each.id !== id);
  const service = own.services.find(({ value: { id } }) => isPublished(id) && !services.includes(id));
  if (service !== undefined)
    return `Consul does not show service ${JSON.stringify(service.value.id)} ${hint}`;
  const check = own.checks.find(
    ({ value: { checkId, serviceId, status } }) =>
      isPublished(checkId) && isPublished(serviceId) && checks[checkId] !== status,
  );
  return (
    check &&
    `Consul does not show check ${JSON.stringify(check.value.checkId)} as ${check.value.status} ${hint}`
  );
}

/** Resolves when Consul's agent has closed its port. It serves for some seconds after it has left. */
async function dismissConsul(
  follower: AgentFileFollower,
  { agent, timeoutMs }: TakeOverOptions,
  log: Log,
): Promise<void> {
  log.info("telling Consul's agent to leave");
  let refusal: string | undefined;
  void agent.leave().then((why) => (refusal = why));
  let warnAtMs = performance.now() + timeoutMs;
  for (let followAtMs = 0; await agent.isListening(); await delay(portMs)) {
    if (refusal !== undefined) throw new StartupError(`it refuses to leave: ${refusal}`);
    if (performance.now() < followAtMs) continue;
    // It may have left Consul already, so nothing withdraws the light agent any more. The last pass reports errors.
    await follower.follow().catch(() => undefined);
    followAtMs = performance.now() + followMs;
    if (performance.now() < warnAtMs) continue;
    log.warn(
      { address: agent.address },
      "Consul's agent was told to leave and still listens: stop it, and the swap continues",
    );
    warnAtMs += timeoutMs;
  }
}

/** Consul's agent closes its ports one after the other. */
async function listen(light: NewAgent, timeoutMs: number): Promise<void> {
  for (const dueMs = performance.now() + timeoutMs; ; await delay(portMs)) {
    try {
      return await light.listen();
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EADDRINUSE' || performance.now() > dueMs) throw error;
    }
  }
}
