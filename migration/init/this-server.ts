import { spawnSync, type SpawnSyncReturns } from 'node:child_process';
import { accessSync, chownSync, constants, copyFileSync, mkdtempSync, rmSync } from 'node:fs';
import { networkInterfaces, tmpdir } from 'node:os';
import { join } from 'node:path';
import { inNetworks } from '../../compat/config/ip-address.ts';
import { shellWord } from '../../compat/text/format.ts';
import { hasImageDataDir, type AgentSelf } from '../consul/rules/agent-settings.ts';
import { findConsulProcess, supervisionOf, supervisors } from '../swap/consul-process.ts';
import { argumentsOf, outputOf, statusOf, textOf } from '../swap/processes.ts';
import { sudoText } from '../swap/user.ts';
import { hasUnits, inspectUnits } from '../swap/server/consul-units.ts';

// What `migrate init` can check if it runs on the server that it asks.

export interface ThisServer {
  readonly pid: number;
  readonly uid: number;
  /** Its name, because the number may differ between machines. */
  readonly user: string;
  /** The words after `agent`. They may have secrets. */
  readonly flags: readonly string[];
  readonly isInContainer: boolean;
  /** What runs Consul in the place of consul.service, such as `runsv` or another unit. */
  readonly supervisor: string | undefined;
  readonly hasUsualUnit: boolean;
}

/** Undefined: the agent is no server, runs on another machine, or is hidden. */
export async function findThisServer({ isServer, fields }: AgentSelf): Promise<ThisServer | undefined> {
  const advertiseAddr = String(fields('AdvertiseAddrLAN'));
  const isThisMachine =
    inNetworks(advertiseAddr, ['127.0.0.0/8']) ||
    Object.values(networkInterfaces()).some((each) => each?.some(({ address }) => address === advertiseAddr));
  if (process.platform !== 'linux' || !isServer || !isThisMachine) return undefined;
  const ports = { serfLan: Number(fields('SerfPortLAN')) };
  const found = findConsulProcess({ bindAddr: advertiseAddr, advertiseAddr, ports, given: {} });
  if (!found.ok) return undefined;
  const { pid, uid } = found.value;
  const { restarter = '', unit } = await supervisionOf(pid);
  const hasUsualUnit = unit?.name === 'consul.service';
  const user = await outputOf('id', '-un', String(uid));
  const words = argumentsOf(pid);
  return {
    pid,
    uid,
    user: user.ok ? user.value.trim() : String(uid),
    flags: words.slice(words.indexOf('agent') + 1),
    // Inside a container, its first process is Consul or the entry point that has started it.
    isInContainer: restarter === 'its container runtime' || argumentsOf(1).includes('agent'),
    supervisor: supervisors.has(restarter) ? restarter : hasUsualUnit ? undefined : unit?.name,
    hasUsualUnit,
  };
}

/** From outside, only the data directory of Consul's image tells. */
export function isInContainer({ fields }: AgentSelf, here: ThisServer | undefined): boolean {
  return here?.isInContainer ?? hasImageDataDir(fields);
}

/** Why this server cannot get the units of a swap. */
export function readOnlyText(here: ThisServer | undefined): string | undefined {
  if (here === undefined || here.supervisor !== undefined) return undefined;
  const isReadOnly = (path: string): boolean => {
    try {
      accessSync(path, constants.W_OK);
      return false;
    } catch (error) {
      return (error as NodeJS.ErrnoException).code === 'EROFS';
    }
  };
  return ['/etc/systemd', '/etc/systemd/system'].some(isReadOnly)
    ? '/etc/systemd is read-only, as on NixOS, and a swap writes units there'
    : undefined;
}

export interface Verdict {
  readonly isRefused: boolean;
  /** For the operator. */
  readonly lines: readonly string[];
}

/** `file`: the gateway's file. `flags`: the flags of this run of `migrate init`. */
export async function checkThisServer(
  here: ThisServer | undefined,
  file: string | undefined,
  flags: readonly string[],
): Promise<Verdict> {
  if (here === undefined || file === undefined)
    return unchecked(
      "run this command on one of Consul's servers before its swap. The steps assume that Consul runs as consul.service",
    );
  if (hasUnits())
    return unchecked(
      `use "${sudoText()} grapevine swap -take-ports -dry-run", since a gateway has joined here already`,
    );
  const own = process.getuid?.();
  if (own !== 0 && (own !== here.uid || here.hasUsualUnit))
    return unchecked(`repeat it as root: ${[sudoText(), 'grapevine migrate init', ...flags].join(' ')}`, '');
  const { status, stderr, error } = dryRun(here, file);
  if (error !== undefined)
    return unchecked(`repeat this command, whose dry run has failed (${error.message})`);
  const ofUnit = here.hasUsualUnit ? (await inspectUnits()).findings : [];
  const findings = [...stderr.split('\n'), ...ofUnit.map(({ text }) => `Error: ${text}`)]
    .filter((line) => line !== '' && !line.startsWith('Nothing was changed'))
    .map((line) => `# ${line}`);
  if (status !== 0 || ofUnit.length > 0)
    return {
      isRefused: true,
      lines: [
        'It cannot be migrated in place as it is: a dry run on this server was refused. Fix this on every server, and repeat this command:',
        ...findings,
      ],
    };
  return {
    isRefused: false,
    lines: [
      "It can be migrated in place: the gateways take the servers' machines, addresses and files, and no client changes.",
      'A dry run on this server has found nothing against its swap. Each other machine is checked when its swap starts.',
      ...findings,
      ...(here.hasUsualUnit || here.supervisor !== undefined
        ? []
        : [
            'Warning: the steps assume that Consul runs as consul.service, and here it does not: see "Without systemd" in docs/swap-a-server.md.',
          ]),
    ],
  };
}

/** `end`: empty after a command, which must be copied without a full stop. */
function unchecked(remedy: string, end = '.'): Verdict {
  return {
    isRefused: false,
    lines: [
      `Consul's API shows nothing against a migration in place, but no server's files were checked. For that, ${remedy}${end}`,
    ],
  };
}

const dryRunMsMax = 120_000;

/** Makes the server's dry run with the gateway's file, as Consul's user. */
function dryRun({ pid, uid, flags }: ThisServer, file: string): SpawnSyncReturns<string> {
  const own = process.getuid?.();
  const directory = mkdtempSync(join(tmpdir(), 'grapevine-init-'));
  try {
    const [copy, gid] = [join(directory, 'grapevine-agent.hcl'), statusOf(pid, 'Gid')];
    copyFileSync(file, copy);
    if (own !== uid) for (const path of [copy, directory]) chownSync(path, uid, gid);
    const groups = /^Groups:(.*)$/m
      .exec(textOf(`/proc/${pid}/status`))?.[1]
      ?.trim()
      .replaceAll(/\s+/g, ',');
    // Consul's user must not get the operator's token, and needs Consul's variables for its checks.
    const variables = textOf(`/proc/${pid}/environ`)
      .split('\0')
      .filter((each) => /^(?!NOTIFY_SOCKET=|NODE_)\w+=/.test(each));
    const asConsul = [
      'setpriv',
      `--reuid=${uid}`,
      `--regid=${gid}`,
      groups ? `--groups=${groups}` : '--clear-groups',
    ];
    const [program = '', ...words] = [
      ...(own === uid ? [] : asConsul),
      ...[
        '/bin/sh',
        '-c',
        'eval "$(cat)"; exec "$@"',
        'sh',
        process.execPath,
        ...process.execArgv,
        process.argv[1] ?? '',
      ],
      ...['swap', '-dry-run', ...flags, `-config-file=${copy}`],
    ];
    return spawnSync(program, words, {
      cwd: `/proc/${pid}/cwd`,
      // They are set only after the change of the user, and appear on no command line.
      input: variables.map((each) => `export ${shellWord(each)}\n`).join(''),
      env: { PATH: '/usr/sbin:/usr/bin:/sbin:/bin' },
      encoding: 'utf8',
      timeout: dryRunMsMax,
    });
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
