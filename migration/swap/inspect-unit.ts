import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { createdFiles } from './agent-paths.ts';
import { findConsulProcess, supervisionOf, type Supervision } from './consul-process.ts';
import { blocks, note, type Finding } from './findings.ts';
import { leftOutSettings } from './server/consul-units.ts';

const refusedRestart = note(
  'after a swap by grapevine-agent.service, systemd refuses "systemctl restart consul" and "systemctl stop consul": ' +
    'let scripts and configuration management name grapevine-agent instead',
);

/** What the end of Consul's systemd unit means for the host, with or without `-keep-node`. */
export async function unitFindings(config: AgentConfig, isDryRun: boolean): Promise<readonly Finding[]> {
  const unit = await unitOf(config);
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
  return [
    ...lost.map(isDryRun && isUsual ? note : blocks),
    ...kept,
    ...(isUsual ? [refusedRestart] : []),
    ...(await leftOutFindings(config)),
  ];
}

/** Names what grapevine-agent.service does not take over from consul.service. */
export async function leftOutFindings(config: AgentConfig): Promise<readonly Finding[]> {
  if ((await unitOf(config))?.name !== 'consul.service') return [];
  const names = await leftOutSettings();
  if (!names.ok)
    return [
      note(
        `this user cannot read consul.service, so compare it with "systemctl cat grapevine-agent": ${names.error}`,
      ),
    ];
  return names.value === ''
    ? []
    : [note(`these settings of consul.service do not apply to grapevine-agent.service: ${names.value}`)];
}

async function unitOf(config: AgentConfig): Promise<Supervision['unit']> {
  const found = process.platform === 'linux' ? findConsulProcess(config) : undefined;
  return found?.ok === true ? (await supervisionOf(found.value.pid)).unit : undefined;
}
