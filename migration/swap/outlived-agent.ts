import { systemClock } from '../../src/io/host/clock.ts';
import { findConsulProcess, supervisionOf } from './consul-process.ts';
import { blocks, note, stops, type Finding } from './findings.ts';
import { nodeToken, startFindings, type Sides } from './inspect.ts';
import { signal } from './processes.ts';
import { sudoText } from './user.ts';

// An agent of Consul that starts after the migration, from an old image or on a host that was down. It finds no servers, so it has
// no sessions, and with ACLs it cannot even be asked to leave. Its registrations are in its files, where the light agent reads them.

/** How long the killed agent may take to close its port. */
const deathMsMax = 10_000;
/** How often the port is checked meanwhile. */
const lookMs = 20;

/** For an agent that knows no servers: whether it will never need any again. */
export async function isOutlived({ gateways, tokens }: Sides): Promise<boolean> {
  if (!(await gateways.choose()).isFound) return false;
  const facts = await gateways.hostFacts(nodeToken(tokens));
  return facts.ok && facts.value?.phase === 'final';
}

/** Ends that agent, unless a finding stops the swap. */
export async function endOutlivedAgent(sides: Sides, isDryRun: boolean): Promise<readonly Finding[]> {
  const found = findConsulProcess(sides.config);
  if (!found.ok) return [blocks(`Consul's agent has no servers, and must be stopped first: ${found.error}`)];
  const { pid, uid } = found.value;
  const { restarter } = await supervisionOf(pid);
  // grapevine-agent.service keeps systemd from that.
  const isRestarted = restarter !== undefined && !(isDryRun && restarter === 'consul.service');
  const findings = [
    ...(await startFindings(sides)),
    isRestarted &&
      blocks(`Consul's agent has no servers, and must be stopped first: ${restarter} may start it again`),
    uid !== process.getuid?.() &&
      blocks(`Consul's agent runs as user ${uid}: run this command with "${sudoText(uid)}"`),
  ].filter((each) => each !== false);
  if (isDryRun || stops(findings, false)) return findings;
  signal(pid, 'SIGKILL');
  for (let waitedMs = 0; waitedMs < deathMsMax && (await sides.agent.isListening()); waitedMs += lookMs)
    await systemClock.sleep(lookMs);
  return [note("Consul's agent has found no servers, because the migration is finished. It was ended")];
}
