import { execFileSync } from 'node:child_process';
import { existsSync, realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { ok, type Result } from '../../../src/kernel/result.ts';
import { StartupError } from '../../../src/kernel/startup-error.ts';
import { blocks, type Finding } from '../findings.ts';
import type { ConsulPorts } from './client-ports.ts';
import { outputOf, outputWithin } from '../processes.ts';

// The systemd units of a swapped machine. bin/consul-unit.sh changes them.

/** While this file exists, consul.service runs Grapevine. It is root's, and outlives the loss of the data. */
export const finishedMarker = '/etc/grapevine-finished';

export function isUnitFinished(): boolean {
  return existsSync(finishedMarker);
}

/** Whether grapevine-agent.service runs the gateway. It has then enabled itself. After `swap -finish`, consul.service does. */
export function hasUnits(): boolean {
  const units = ['multi-user.target.wants/grapevine-agent.service', 'grapevine-consul.service'];
  return (
    existsSync('/run/systemd/system') &&
    (isUnitFinished() || units.some((unit) => existsSync(`/etc/systemd/system/${unit}`)))
  );
}

/**
 * Consul's user can write the files that the command reads, and they name further files. So root keeps its privileges only for the units,
 * and takes that user from the agent's unit.
 */
export function actAsConsul(): void {
  if (process.geteuid?.() !== 0 || !hasUnits()) return;
  const output = (program: string, ...args: readonly string[]): string =>
    execFileSync(program, args, { encoding: 'utf8' }).trim();
  const setting = (name: string): string =>
    output('systemctl', 'show', '--value', `--property=${name}`, 'grapevine-agent.service');
  const [user, group] = [setting('User') || '0', setting('Group') || undefined];
  const ids = (flag: string): number[] => output('id', flag, user).split(' ').map(Number);
  const [[uid = 0], [gid = 0]] = [ids('-u'), ids('-g')];
  process.setgroups?.(ids('-G'));
  process.setegid?.(group === undefined ? gid : /^\d+$/.test(group) ? Number(group) : group);
  process.seteuid?.(uid);
}

/** For a command that changes no unit: after `actAsConsul`, it gives up the privileges of root. */
export function stayConsul(): void {
  const [uid = 0, gid = 0] = [process.geteuid?.(), process.getegid?.()];
  if (process.getuid?.() !== 0 || uid === 0) return;
  process.seteuid?.(0);
  process.setgid?.(gid);
  process.setuid?.(uid);
}

/** It has no time limit. Ending the wait would not end the work of a unit, and systemd limits each start and stop itself. */
function asRoot(program: string, ...args: readonly string[]): ReturnType<typeof outputOf> {
  const [uid = 0, gid = 0] = [process.geteuid?.(), process.getegid?.()];
  process.seteuid?.(0);
  process.setegid?.(0);
  try {
    return outputWithin(0, program, args);
  } finally {
    process.setegid?.(gid);
    process.seteuid?.(uid);
  }
}

/** `bound`: the running units that stop with consul.service. */
export async function inspectUnits(): Promise<{
  readonly findings: readonly Finding[];
  readonly bound: readonly string[];
}> {
  if (process.getuid?.() !== 0)
    return { findings: [blocks("only root may change Consul's unit: use sudo")], bound: [] };
  const checked = await asRoot(script(), 'check_server');
  return checked.ok
    ? { findings: [], bound: checked.value.split('\n').filter(Boolean) }
    : { findings: [blocks(checked.error)], bound: [] };
}

/** Restarts a server's Consul at that place, with the flag `-hcl`. In front, `hcl` may be empty, and applies to this start only. */
export async function restartConsul(consulPorts: ConsulPorts, hcl: string): Promise<void> {
  const ran = await inUnit(consulPorts === 'front' ? 'return_ports' : 'take_ports', hcl);
  if (!ran.ok)
    throw new StartupError(
      `Consul was not restarted: ${ran.error}. "journalctl -u grapevine-swap" says why. You can repeat this command`,
    );
}

/** Whether this command can start Consul's agent on a host, by consul.service. */
export function canStartConsul(): boolean {
  return process.getuid?.() === 0 && hasUnits();
}

/**
 * Gives a host back to Consul's own unit. `endAgent` ends the light agent, and all slow work on the units is done before or after
 * the time in which the host has no agent. @throws StartupError
 */
export async function returnHost<T>(endAgent: () => Promise<T>): Promise<T> {
  const why = '"journalctl -u grapevine-swap -u consul" says why. Fix that, and repeat this command';
  let result: T;
  try {
    const released = await inUnit('release_host');
    if (!released.ok) throw new StartupError(`the units were not changed: ${released.error}. ${why}`);
    result = await endAgent();
  } catch (error) {
    await inUnit('keep_host');
    throw error;
  }
  // The host's programs wait, so this comes before the unit, which waits for that start.
  await asRoot('systemctl', '--no-block', 'start', 'consul.service');
  if (!(await inUnit('return_host')).ok)
    throw new StartupError(`Consul's agent did not start, so this host has no agent: ${why}`);
  return result;
}

export async function checkUnitForFinish(): Promise<readonly Finding[]> {
  const checked = await asRoot(script(), 'check_finish');
  return checked.ok ? [] : [blocks(checked.error)];
}

/** Stops the Consul behind a gateway permanently. @throws StartupError */
export async function stopConsul(): Promise<void> {
  const ran = await inUnit('stop_consul');
  if (!ran.ok)
    throw new StartupError(`Consul was not stopped: ${ran.error}. "journalctl -u grapevine-swap" says why`);
}

/** The names of the settings of consul.service that do not apply to Grapevine. */
export async function leftOutSettings(): Promise<Result<string, string>> {
  const listed = await outputOf(script(), 'left_out');
  return listed.ok ? ok(listed.value.trim()) : listed;
}

/** Lets consul.service run Grapevine. An image is built without systemd. @throws StartupError */
export async function finishUnits(): Promise<void> {
  const hasSystemd = existsSync('/run/systemd/system');
  const ran = await (hasSystemd ? inUnit('finish') : asRoot(script(), 'finish'));
  if (!ran.ok)
    throw new StartupError(
      `consul.service does not run Grapevine: ${ran.error}. "journalctl -u grapevine-swap -u consul" says why. You can repeat this command`,
    );
}

/** A unit does the work, so that a lost terminal interrupts nothing. */
function inUnit(...step: readonly string[]): ReturnType<typeof outputOf> {
  return asRoot(
    'systemd-run',
    '--unit=grapevine-swap',
    '--collect',
    '--property=Type=oneshot',
    script(),
    ...step,
  );
}

/** Whether the last start of the unit has ended with an error. */
export async function hasFailed(unit: string): Promise<boolean> {
  const result = await asRoot('systemctl', 'show', '--value', '--property=Result', unit);
  return result.ok && result.value.trim() !== 'success';
}

function script(): string {
  return join(dirname(realpathSync(process.argv[1] ?? '')), 'consul-unit.sh');
}
