import { agentTokens } from '../../compat/acl/agent-tokens.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { findGateways, joinEntries } from '../../migration/swap/find-gateways.ts';
import { Gateways } from '../../migration/swap/gateways.ts';
import { nodeToken } from '../../migration/swap/inspect.ts';
import { Placeholder } from '../../migration/swap/placeholder.ts';
import { RunningAgent } from '../../migration/swap/running-agent.ts';
import { isSwapped, progressFile } from '../../migration/swap/take-over.ts';
import { writeForConsul } from '../../migration/swap/undo.ts';
import { systemClock } from '../../src/io/host/clock.ts';
import { backoffMs } from '../../src/kernel/backoff.ts';
import { inTime } from '../../src/kernel/clock.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import { refusedCode } from '../swap/findings-text.ts';
import type { Container } from './container.ts';
import { hostPortOffset } from '../../compat/config/resolve-host-listener.ts';
import { replaceFile } from '../../src/io/host/replace-file.ts';
import { isAnyOpen, neighbours, withoutGatewayMs } from './neighbours.ts';
import { OldImage } from './old-image.ts';

// The supervisor of a client agent's container. Consul's agent runs until `swap -keep-node` is accepted.
//
// Promise: once the gateways own data, no new Consul agent starts, because its clients would write at Consul. A container that stops
// leaves its registrations in Consul's files too, so that the old image finds them.

const lookMs = 2000;
const restarts = { firstMs: 500, ceilingMs: 5000 };
const refusals = { firstMs: 3000, ceilingMs: 60_000 };

export async function superviseHost(container: Container, config: AgentConfig): Promise<void> {
  const agent = new RunningAgent(config, {}, agentTokens(config));
  for (const signal of ['SIGHUP', 'SIGUSR1'] as const)
    process.on(signal, () => {
      // Neither program has a handler before it listens.
      const { consul, grapevine } = container;
      void agent
        .isListening()
        .then((listens) => listens && (consul?.runs ? consul : grapevine)?.signal(signal));
    });
  const oldImage = new OldImage(config);
  if (oldImage.hasRun) {
    // Consul's files are newer than the light agent's database, so the swap begins anew.
    replaceFile(progressFile(config), '');
    await new Placeholder(config).remove();
  }
  oldImage.watch();
  await container.unlessStopped(keepAgent(container, config, agent, oldImage));

  const signal = container.stopSignal ?? 'SIGTERM';
  await Promise.all([endSwap(container, config, signal), container.consul?.end(signal)]);
  if (!isSwapped(config) || !container.hasConsul) return;
  const placeholder = new Placeholder(config);
  // The light agent has decided whether the host leaves.
  placeholder.isHandingOver = placeholder.isKept;
  await placeholder.leave();
  await writeForConsul(config, agentTokens(config));
}

/** A swap that has just ended Consul's agent ignores its first signal. */
async function endSwap({ grapevine }: Container, config: AgentConfig, signal: NodeJS.Signals): Promise<void> {
  if (grapevine === undefined) return;
  const wasSwapped = isSwapped(config);
  grapevine.signal(signal);
  if (!wasSwapped) {
    while (grapevine.runs && !isSwapped(config)) await systemClock.sleep(100);
    if ((await inTime(systemClock, lookMs, grapevine.ended)) === undefined) grapevine.signal(signal);
  }
  await grapevine.ended;
}

async function keepAgent(
  container: Container,
  config: AgentConfig,
  agent: RunningAgent,
  oldImage: OldImage,
): Promise<void> {
  for (let failures = 0; !container.isStopping;) {
    const mayStartConsul =
      container.consul?.runs !== true &&
      container.hasConsul &&
      !isSwapped(config) &&
      !new Placeholder(config).isKept;
    if (mayStartConsul && (await consulOwnsData(container, config))) {
      if (container.isStopping) return;
      oldImage.unwatch();
      const consul = container.startConsul();
      // Until then a reload would delete the canary too.
      void consul.ended.then(() => oldImage.watch());
      // As without a supervisor, unless a swap has ended it.
      void consul.ended.then((code) => code === killedCode || container.stop('SIGTERM', code));
    }
    if (container.consul?.runs === true) await untilSwappable(container, config, agent);
    if (container.isStopping) return;
    const code = await container.startSwap('-keep-node').ended;
    // It was asked to leave.
    if (code === 0) return container.stop('SIGTERM');
    await container.sleep(backoffMs(failures++, code === refusedCode ? refusals : restarts));
  }
}

const killedCode = 137;

/** Waits until the gateways tell, or until Consul's servers prove to have none. */
async function consulOwnsData(container: Container, config: AgentConfig): Promise<boolean> {
  const { ports } = config;
  // Such an agent is joined by hand, and nobody can be asked before that.
  if (joinEntries(config).length + config.gateways.length === 0) return true;
  for (let sinceMs = performance.now(); !container.isStopping; await container.sleep(lookMs)) {
    const owner = await ownerOfData(config);
    if (owner.ok) return owner.value === 'consul';
    const hosts = await neighbours(config);
    const hasGateway = (): Promise<boolean> => isAnyOpen(hosts, [ports.server + hostPortOffset]);
    const hadGateway = await hasGateway();
    const [hasApi, hasRpc] = await Promise.all([
      isAnyOpen(hosts, [8500, 8501, ports.http, ports.https]),
      isAnyOpen(hosts, [ports.server]),
    ]);
    // A gateway opens and closes its port for hosts together with its API.
    const isUnswapped = hasRpc && !hadGateway && !(await hasGateway());
    if (!isUnswapped) sinceMs = performance.now();
    else if (hasApi || performance.now() - sinceMs > withoutGatewayMs) return true;
    container.say(
      `no agent starts until the servers tell whether Consul still owns the data: ${owner.error}`,
    );
  }
  return false;
}

/** Resolves when the gateways respond, and Consul's agent either listens or has ended. */
async function untilSwappable(container: Container, config: AgentConfig, agent: RunningAgent): Promise<void> {
  do {
    const listens = await agent.isListening();
    const owner = await ownerOfData(config, listens ? await agent.servers().catch(() => []) : []);
    if (owner.ok && listens) return;
    if (!owner.ok) container.say(`Consul's agent runs until the servers are swapped. So far ${owner.error}`);
    // With auto_encrypt it would wait for a server of Consul, which may be gone.
    else if (owner.value === 'gateways') await container.consul?.end('SIGKILL');
  } while (container.consul?.runs === true && (await container.sleep(lookMs)));
}

/** `gateways`: they own keys or the catalog. `servers`: the servers that Consul's agent knows. */
async function ownerOfData(
  config: AgentConfig,
  servers: readonly string[] = [],
): Promise<Result<'consul' | 'gateways', string>> {
  try {
    const found = config.gateways.length > 0 ? ok(config) : await findGateways(config, servers);
    const facts = found.ok
      ? await new Gateways(found.value).hostFacts(nodeToken(agentTokens(config)))
      : found;
    return facts.ok ? ok(facts.value?.ownsData === false ? 'consul' : 'gateways') : facts;
  } catch (error) {
    return err(errorText(error));
  }
}
