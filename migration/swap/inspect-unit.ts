import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { createdFiles } from './agent-paths.ts';
import { findConsulProcess, supervisionOf } from './consul-process.ts';
import { blocks, note, type Finding } from './findings.ts';

const refusedRestart = note(
  'after a swap by grapevine-agent.service, systemd refuses "systemctl restart consul" and "systemctl stop consul": ' +
    'let scripts and configuration management name grapevine-agent instead',
);

/** What the end of Consul's systemd unit means for the host, with or without `-keep-node`. */
export async function unitFindings(config: AgentConfig, isDryRun: boolean): Promise<readonly Finding[]> {
  const found = process.platform === 'linux' ? findConsulProcess(config) : undefined;
  const { unit } = found?.ok === true ? await supervisionOf(found.value.pid) : {};
  if (unit === undefined) return [];
  const isUsual = unit.name === 'consul.service';
  const lost = [...createdFiles(config), ['data_dir', config.dataDir ?? '']]
    .filter(([, path]) =>
      unit.deleted.some((each) => `${path.replace(/^\/var\/run\//, '/run/')}/`.startsWith(`${each}/`)),
    )
    .map(
      ([key, path]) =>
        `systemd deletes ${path} (${key}) with the RuntimeDirectory of ${unit.name}. grapevine-agent.service takes that directory ` +
        "over from consul.service. For any other swap, move the file and restart Consul's agent",
    );
  const kept = unit.preserved.map((path) =>
    note(
      `${path} is the RuntimeDirectory of ${unit.name}, so after a reboot the light agent's unit must create it. ` +
        'grapevine-agent.service does that for consul.service',
    ),
  );
  return [...lost.map(isDryRun && isUsual ? note : blocks), ...kept, ...(isUsual ? [refusedRestart] : [])];
}
