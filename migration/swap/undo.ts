import { existsSync, realpathSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { readDefinitions } from '../../compat/agent/configured-definitions.ts';
import { LocalState } from '../../compat/agent/local-state.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { plural } from '../../compat/text/format.ts';
import { agentDatabaseFile } from '../../src/io/host/data-dir.ts';
import { replaceFile } from '../../src/io/host/replace-file.ts';
import { sqliteProblem } from '../../src/io/store/sqlite/open.ts';
import { UnusableDatabaseError } from '../../src/io/store/sqlite/errors.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import { authorityOf } from '../../src/state/migration/phases.ts';
import { HostStore } from '../../compat/host/host-store.ts';
import { writeConsulFiles, type Registrations } from './consul-files.ts';
import { blocks, type Finding, joinFindings, lightSessionFindings, loses, note } from './findings.ts';
import { nodeToken, type Sides } from './inspect.ts';
import { Placeholder } from './placeholder.ts';
import { canStartConsul, returnHost } from './server/consul-units.ts';
import { isSwapped, progressFile } from './take-over.ts';
import { lastRunFile } from '../../compat/agent/last-run.ts';
import { argumentsOf, openFiles, processIds, signal } from './processes.ts';
import type { AgentTokens } from '../../compat/acl/agent-tokens.ts';

// An undo gives a host back to Consul's agent. Under systemd it mirrors a swap with -keep-node, so Consul sees only a restart of its
// agent, and the host keeps its node, its sessions and its locks:
//
//   1. consul.service becomes Consul's own unit again. The light agent still serves.
//   2. The light agent leaves the gateways, and ends. The placeholder keeps the membership.
//   3. The registrations are written for Consul's agent.
//   4. The placeholder is killed, and Consul's agent starts.
//
// Where the operator starts Consul's agent, that would take too long. So the placeholder leaves, which ends the sessions.

const retryMs = 10;

/** What speaks against giving the host back to Consul's agent. `isRunning`: the light agent runs, and would leave. */
export async function undoFindings(
  { config, gateways, tokens, agent }: Sides,
  isRunning: boolean,
): Promise<readonly Finding[]> {
  const problem = sqliteProblem();
  if (problem !== undefined) return [blocks(problem)];
  const facts = await gateways.hostFacts(nodeToken(tokens));
  const ofHost = [
    ...joinFindings(config),
    ...(isRunning
      ? lightSessionFindings(
          facts.ok ? facts.value : undefined,
          await gateways.holders(agent.tokens),
          handsOver(config),
        )
      : []),
  ];
  if (!facts.ok) return [...ofHost, note(`the phase of the catalog is not known: ${facts.error}`)];
  const phase = facts.value === undefined ? 'final' : facts.value.phase;
  return phase !== null && authorityOf(phase) === 'here'
    ? [
        ...ofHost,
        loses(
          'the gateways own the catalog, and would not see Consul\'s agent: run "grapevine migrate run -kind catalog -to local-reads" first',
        ),
      ]
    : ofHost;
}

const handsOver = (config: AgentConfig): boolean => canStartConsul() && new Placeholder(config).isKept;

/** Returns lines for the operator. @throws StartupError */
export async function undo(sides: Sides, isRunning: boolean, timeoutMs: number): Promise<readonly string[]> {
  const { config } = sides;
  const placeholder = new Placeholder(config);
  const database = join(config.dataDir ?? '', agentDatabaseFile);
  const hasDatabase = existsSync(database);
  if (!hasDatabase) await placeholder.remove();
  if (!canStartConsul()) {
    if (!hasDatabase) throw new StartupError(`there is nothing to undo: ${database} does not exist`);
    const lines = await giveBack(sides, database, isRunning, timeoutMs);
    return [...lines, "The swap is undone. Start Consul's agent now."];
  }
  const lines = await returnHost(async () => {
    // An earlier undo was interrupted, or Consul's agent did not start.
    if (!hasDatabase) return [];
    placeholder.isHandingOver = placeholder.isKept;
    return giveBack(sides, database, isRunning, timeoutMs).finally(() => (placeholder.isHandingOver = false));
  });
  return [...lines, "The swap is undone, and Consul's agent runs."];
}

/** Ends the light agent, and gives its registrations to Consul's. */
async function giveBack(
  sides: Sides,
  database: string,
  isRunning: boolean,
  timeoutMs: number,
): Promise<readonly string[]> {
  const { config, tokens } = sides;
  const hasLeft = isRunning && (await endLightAgent(sides, database));
  const lines: string[] = [];
  const store = await openStore(config, isRunning ? timeoutMs : 0, lines);
  try {
    if (isSwapped(config)) {
      const existing = registrationsIn(store, config, nodeToken(tokens));
      writeConsulFiles(config, existing, Date.now());
      const count = (all: Registrations[keyof Registrations]): number =>
        all.filter(({ source }) => source === 'api').length;
      lines.push(
        `Wrote ${plural(count(existing.services), 'service')} and ${plural(count(existing.checks), 'check')} for Consul's agent.`,
      );
      replaceFile(progressFile(config), '');
    }
  } finally {
    store.close();
  }
  await new Placeholder(config).remove();
  for (const file of [
    `${database}-wal`,
    `${database}-shm`,
    `${database}-lock`,
    database,
    progressFile(config),
    join(config.dataDir ?? '', lastRunFile),
  ])
    rmSync(file, { force: true });
  if (!hasLeft)
    lines.push(
      `If "grapevine members" still lists ${config.nodeName}, run "grapevine force-leave ${config.nodeName}".`,
    );
  return lines;
}

/** Writes the registrations of a light agent that has ended for Consul's agent. The host stays swapped. @throws StartupError */
export async function writeForConsul(config: AgentConfig, tokens: AgentTokens): Promise<void> {
  const store = await openStore(config, 0, []);
  try {
    writeConsulFiles(config, registrationsIn(store, config, nodeToken(tokens)), Date.now());
  } finally {
    store.close();
  }
}

/**
 * The light agent gets a signal if no token has `agent:write`, or if it cannot check tokens because the gateways are down. Returns
 * whether it has surely left.
 */
async function endLightAgent({ agent, gateways, tokens, config }: Sides, database: string): Promise<boolean> {
  const areDown = !(await gateways.denied(nodeToken(tokens), [['node', '']])).ok;
  if (areDown && interruptUserOf(realpathSync(database))) return false;
  const refusal = await agent.leave();
  if (refusal === undefined) return true;
  if (interruptUserOf(realpathSync(database))) return !config.leave.skipOnInterrupt;
  throw new StartupError(
    `the light agent refuses to leave: ${refusal}. Stop it, as with "systemctl stop grapevine-agent", and repeat this command`,
  );
}

/** Returns whether an agent has the database open, and got the signal. */
function interruptUserOf(database: string): boolean {
  return (
    process.platform === 'linux' &&
    processIds()
      .filter((pid) => argumentsOf(pid).some((each) => each === 'swap' || each === 'agent'))
      .some((pid) => openFiles(pid)?.includes(database) === true && signal(pid, 'SIGINT'))
  );
}

/** A light agent that leaves keeps its database locked until it has ended. Dropped registrations are named in `lines`. */
async function openStore(config: AgentConfig, waitMs: number, lines: string[]): Promise<HostStore> {
  for (const dueMs = performance.now() + waitMs; ; await delay(retryMs)) {
    try {
      const error = (fields: object, message: string): void =>
        void lines.push(`${message}: ${JSON.stringify(fields)}`);
      return new HostStore(config, { debug: ignore, info: ignore, warn: ignore, error });
    } catch (error) {
      if (!(error instanceof UnusableDatabaseError)) throw error;
      if (performance.now() >= dueMs) throw new StartupError(error.message);
    }
  }
}

/**
 * A check without a token gets the one that published it. Consul's agent would try its default token, and a service in
 * maintenance might show as passing.
 */
function registrationsIn({ view }: HostStore, config: AgentConfig, ofNode: string): Registrations {
  const definitions = readDefinitions(config);
  if (!definitions.ok) throw new StartupError(definitions.error);
  const state = new LocalState(view, config.nodeName, () => undefined);
  state.load(definitions.value);
  state.applyDefinitions(definitions.value);
  return {
    services: state.services.sorted().map(([, service]) => service),
    checks: state.checks.sorted().map(([, check]) => ({
      ...check,
      token: check.token || (state.services.get(check.definition.serviceId)?.token ?? ofNode),
    })),
  };
}

/** An undo only reads the agent's database. */
function ignore(): void {}
