import { existsSync, realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { StartupError } from '../../../src/kernel/startup-error.ts';
import { blocks, type Finding } from '../findings.ts';
import { outputOf } from '../processes.ts';

// The systemd units of a swapped server. bin/consul-unit.sh changes them.

/** Whether grapevine-agent.service runs the gateway. It has then enabled itself. */
export function hasUnits(): boolean {
  return ['/run/systemd/system', '/etc/systemd/system/multi-user.target.wants/grapevine-agent.service'].every(
    existsSync,
  );
}

/** `bound`: the running units that stop with consul.service. */
export async function inspectUnits(): Promise<{
  readonly findings: readonly Finding[];
  readonly bound: readonly string[];
}> {
  if (process.getuid?.() !== 0)
    return { findings: [blocks("only root may change Consul's unit: use sudo")], bound: [] };
  const checked = await outputOf(script(), 'check_server');
  return checked.ok
    ? { findings: [], bound: checked.value.split('\n').filter(Boolean) }
    : { findings: [blocks(checked.error)], bound: [] };
}

/** Restarts Consul with the flag `-hcl`, or else by its own unit. A unit does the work, so that a lost terminal interrupts nothing. */
export async function restartConsul(hcl: string | undefined): Promise<void> {
  const step = hcl === undefined ? ['return_ports'] : ['take_ports', hcl];
  const ran = await outputOf(
    'systemd-run',
    '--unit=grapevine-swap',
    '--collect',
    '--property=Type=oneshot',
    script(),
    ...step,
  );
  if (!ran.ok)
    throw new StartupError(
      `Consul was not restarted: ${ran.error}. "journalctl -u grapevine-swap" says why. You can repeat this command`,
    );
}

function script(): string {
  return join(dirname(realpathSync(process.argv[1] ?? '')), 'consul-unit.sh');
}
