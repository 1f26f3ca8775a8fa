import { existsSync } from 'node:fs';
import { BlockList, isIPv6 } from 'node:net';
import { endianness } from 'node:os';
import { basename, isAbsolute } from 'node:path';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import { argumentsOf, openFiles, outputOf, processIds, statusOf, textOf } from './processes.ts';

// The process of Consul's agent, and what would happen if it were killed.

export interface ConsulProcess {
  readonly pid: number;
  readonly uid: number;
  /** A path of its program. */
  readonly program: string;
}

type GossipAddress = Pick<AgentConfig, 'bindAddr' | 'advertiseAddr' | 'given'> & {
  readonly ports: Pick<AgentConfig['ports'], 'serfLan'>;
};

/** The process that listens on the agent's gossip port. */
export function findConsulProcess(config: GossipAddress): Result<ConsulProcess, string> {
  const sockets = gossipSockets(config);
  const agents = processIds().filter(
    (pid) => argumentsOf(pid).includes('agent') && sockets.some(({ uid }) => uid === statusOf(pid, 'Uid')),
  );
  const open = new Map(agents.map((pid) => [pid, openFiles(pid)]));
  const owners = agents.filter((pid) => sockets.some(({ name }) => open.get(pid)?.includes(name)));
  // A process with capabilities, as for port 53, hides its files and its program. If there is only one such agent, it has the port.
  const [pid, ...others] = owners.length > 0 ? owners : agents.filter((each) => open.get(each) === undefined);
  if (pid === undefined || others.length > 0) {
    return err(
      `cannot tell which process of this host listens on Consul's gossip port ${config.ports.serfLan}. It may run in a container, or as another user`,
    );
  }
  const [started = ''] = argumentsOf(pid);
  const program = owners.length > 0 ? `/proc/${pid}/exe` : started;
  return isAbsolute(program)
    ? ok({ pid, uid: statusOf(pid, 'Uid'), program })
    : err(`the program of Consul's agent (process ${pid}) cannot be read: start it by an absolute path`);
}

/** The agent's limit of open files, or Linux's default if the agent does not run. */
export function consulFilesMax(config: AgentConfig): number {
  const found = findConsulProcess(config);
  return filesMaxOf(found.ok ? found.value.pid : undefined);
}

export function filesMaxOf(pid: number | undefined): number {
  const limits = pid === undefined ? '' : textOf(`/proc/${pid}/limits`);
  return Number(/^Max open files +(\d+)/m.exec(limits)?.[1] ?? 1024);
}

function gossipSockets({
  bindAddr,
  advertiseAddr,
  ports,
  given,
}: GossipAddress): readonly { readonly name: string; readonly uid: number }[] {
  const family = (address: string) => (isIPv6(address) ? 'ipv6' : 'ipv4');
  const own = new BlockList();
  for (const address of ['0.0.0.0', '::', given.serf_lan === undefined ? bindAddr : advertiseAddr])
    own.addAddress(address, family(address));
  return ['tcp', 'tcp6']
    .flatMap((table) => textOf(`/proc/net/${table}`).split('\n'))
    .flatMap((line) => {
      const [, local = '', , state, , , , uid, , inode] = line.trim().split(/\s+/);
      const [hex = '', port = ''] = local.split(':');
      if (state !== '0A' || Number.parseInt(port, 16) !== ports.serfLan) return [];
      const bytes = Buffer.from(hex, 'hex');
      if (endianness() === 'LE') bytes.swap32();
      const address =
        bytes.length === 4 ? bytes.join('.') : bytes.toString('hex').replaceAll(/(.{4})(?!$)/g, '$1:');
      return own.check(address, family(address)) ? [{ name: `socket:[${inode}]`, uid: Number(uid) }] : [];
    });
}

export interface Supervision {
  /** What would, or might, start a killed agent again. */
  readonly restarter?: string;
  /** Running units that stop with the agent. */
  readonly bound: readonly string[];
  /** The agent's unit with its runtime directories: those that systemd deletes when the agent ends, and those that last until a reboot. */
  readonly unit?: {
    readonly name: string;
    readonly deleted: readonly string[];
    readonly preserved: readonly string[];
  };
}

export const supervisors: ReadonlySet<string> = new Set([
  'runsv',
  's6-supervise',
  'supervise',
  'supervise-daemon',
  'supervisord',
]);
/** `consul-unit.sh` writes the output of `systemctl show` here. Without D-Bus only root may ask systemd. */
const unitFacts = '/run/grapevine-consul-unit';

export async function supervisionOf(pid: number): Promise<Supervision> {
  const parent = argumentsOf(statusOf(pid, 'PPid'))
    .slice(0, 2)
    .map((each) => basename(each));
  const group = controlGroup(pid);
  const isBeside = group === controlGroup(process.pid);
  // Also with a supervisor inside: nothing of a container's process may be run outside it.
  if (!isBeside && /docker|kubepods|libpod|containerd/.test(group))
    return { restarter: 'its container runtime', bound: [] };
  const supervisor = parent.find((name) => supervisors.has(name));
  if (supervisor !== undefined) return { restarter: supervisor, bound: [] };
  if (isBeside) return { bound: [] };
  const unit = /[^/]+\.service$/.exec(group)?.[0];
  if (unit === undefined || !existsSync('/run/systemd/system')) return { bound: [] };

  const shown = await outputOf(
    'systemctl',
    'show',
    '--property=MainPID,Restart,RestartPreventExitStatus,BoundBy,FragmentPath,DropInPaths,NeedDaemonReload,RuntimeDirectory,RuntimeDirectoryPreserve',
    unit,
  );
  const text = shown.ok ? shown.value : textOf(unitFacts);
  const property = (name: string): string => new RegExp(`^${name}=(.*)$`, 'm').exec(text)?.[1] ?? '';
  const staysDead = property('Restart') === 'no' || /\b(SIG)?KILL\b/.test(finalStatuses(property));
  const bound: string[] = [];
  for (const each of property('BoundBy').split(' ').filter(Boolean))
    if (!shown.ok || (await outputOf('systemctl', 'is-active', each)).ok) bound.push(each);
  // Without D-Bus and without the unit of the swap, only the process tells them.
  const ofProcess =
    /^RUNTIME_DIRECTORY=(.+)/m.exec(textOf(`/proc/${pid}/environ`).replaceAll('\0', '\n'))?.[1]?.split(':') ??
    [];
  const directories =
    text === ''
      ? ofProcess
      : property('RuntimeDirectory')
          .split(' ')
          .filter(Boolean)
          .map((name) => `/run/${name}`);
  const [preserved, deleted] =
    property('RuntimeDirectoryPreserve') === 'yes' ? [directories, []] : [[], directories];
  return {
    bound,
    unit: { name: unit, deleted, preserved },
    ...(!(staysDead && property('MainPID') === String(pid)) && { restarter: unit }),
  };
}

/** A unit's `RestartPreventExitStatus`. systemd 239 of RHEL 8 cannot print it, so it is read from the files that systemd has loaded. */
function finalStatuses(property: (name: string) => string): string {
  const shown = property('RestartPreventExitStatus');
  if (shown !== '[unprintable]' || property('NeedDaemonReload') !== 'no') return shown;
  const text = [property('FragmentPath'), ...property('DropInPaths').split(' ')].map(textOf).join('\n');
  const values = Array.from(text.matchAll(/^\s*RestartPreventExitStatus *=(.*)$/gm), ([, value = '']) =>
    value.trim(),
  );
  // An empty value resets the list.
  return values.slice(values.lastIndexOf('') + 1).join(' ');
}

function controlGroup(pid: number): string {
  const groups = textOf(`/proc/${pid}/cgroup`);
  return (/^\d+:name=systemd:(.*)$/m.exec(groups) ?? /^0::(.*)$/m.exec(groups))?.[1] ?? '';
}
