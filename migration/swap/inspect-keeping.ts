import { existsSync, statfsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import type { HostFacts } from '../operators/host-facts.ts';
import { findConsulProcess, supervisionOf, type ConsulProcess } from './consul-process.ts';
import { blocks, type Finding, type Holder, loses, note, sessionFindings } from './findings.ts';
import { outputOf, signal } from './processes.ts';
import { sudoText } from './user.ts';
import { isNewerThanTested, newestTested } from '../consul/rules/tested-versions.ts';
import type { Self } from './running-agent.ts';

/** What speaks against `-keep-node` alone. Without `consul` there is an error among the findings. */
export async function inspectKeeping(
  config: AgentConfig,
  self: Self,
  facts: HostFacts,
  { holders, isDryRun }: { readonly holders: readonly Holder[]; readonly isDryRun: boolean },
): Promise<{ readonly findings: readonly Finding[]; readonly consul?: ConsulProcess }> {
  const ofNode = nodeProblems(self, facts);
  if (process.platform !== 'linux' || !existsSync('/bin/sh'))
    return { findings: [...ofNode, 'it needs Linux with /bin/sh'].map(cannotKeep) };
  const found = findConsulProcess(config);
  if (!found.ok) return { findings: [...ofNode, found.error].map(cannotKeep) };
  const consul = found.value;
  const { restarter, bound } = await supervisionOf(consul.pid);
  const findings = [...ofNode, ...(await programProblems(config, self, consul))].map(cannotKeep);
  if (restarter === 'consul.service') {
    const text =
      "systemd would start Consul's agent again after the kill: make this swap with grapevine-agent.service, which prevents that";
    findings.push(isDryRun ? note(text) : cannotKeep(text));
  } else if (restarter !== undefined) {
    findings.push(
      cannotKeep(
        `${restarter} may start Consul's agent again after the kill: turn its restarts off, and run the agent as its main process`,
      ),
    );
  }
  if (bound.length > 0) {
    const hasLocks = sessionFindings(facts, holders).some(({ level }) => level === 'loses');
    const text = `the swap restarts ${bound.join(', ')}, because of BindsTo=`;
    findings.push(
      hasLocks
        ? loses(`${text}, and this host holds locks, or may hold some: use Requires= there`)
        : note(text),
    );
  }
  if (isNewerThanTested(self.Config.Version)) {
    findings.push(
      note(
        `the placeholder is tested up to Consul ${newestTested}. Swap one host first, and check that Consul still shows its services after two minutes`,
      ),
    );
  }
  return { findings, consul };
}

export const cannotKeep = (why: string): Finding => blocks(`the node cannot be kept: ${why}`);

function nodeProblems({ Config }: Self, { consul }: HostFacts): readonly string[] {
  if (consul === null)
    return ['the gateways cannot read this host at Consul\'s servers: see "grapevine migrate status"'];
  if (!consul.isAgentAlive || consul.keeping.nodeId.toLowerCase() !== Config.NodeID.toLowerCase())
    return [`Consul's servers do not show this agent as alive, with the ID ${Config.NodeID}: see its log`];
  return consul.keeping.problems;
}

async function programProblems(
  { dataDir = '', given }: AgentConfig,
  { Config, Stats }: Self,
  { pid, uid, program }: ConsulProcess,
): Promise<readonly string[]> {
  // Not even -force runs another user's program.
  if (uid !== process.getuid?.() || !signal(pid, 0))
    return [`Consul's agent runs as user ${uid}: run this command with "${sudoText(uid)}"`];
  const version = await outputOf(program, 'version');
  if (!version.ok) return [`${program} cannot be run: ${version.error}`];
  const [line = ''] = version.value.split('\n');
  if (/^Consul v?([\d.]+)/.exec(line)?.[1] !== Config.Version)
    return [
      `Consul's agent has version ${Config.Version}, and ${program} is ${JSON.stringify(line)}: restart the agent first`,
    ];
  const { bavail, bsize } = statfsSync(dataDir);
  const { size } = statSync(program);
  const hasKey =
    given.encrypt !== undefined ||
    (given.disable_keyring_file !== true && existsSync(join(dataDir, 'serf/local.keyring')));
  return [
    line.includes('+ent') && 'the placeholder cannot be Consul Enterprise',
    bavail * bsize < 2 * size &&
      `${dataDir} needs ${Math.ceil((2 * size) / 2 ** 20)} MiB of room, half of it for a copy of Consul's program`,
    Stats.serf_lan?.encrypted === 'true' &&
      !hasKey &&
      "Consul's gossip is encrypted, and these files have no key: set encrypt",
  ].filter((problem) => problem !== false);
}
