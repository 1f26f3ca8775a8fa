import { spawnSync } from 'node:child_process';
import { chownSync, copyFileSync, mkdtempSync, rmSync } from 'node:fs';
import { networkInterfaces, tmpdir } from 'node:os';
import { join } from 'node:path';
import { inNetworks } from '../../compat/config/ip-address.ts';
import { shellWord } from '../../compat/text/format.ts';
import type { AgentSelf } from '../consul/rules/agent-settings.ts';
import { findConsulProcess, supervisionOf, supervisors } from '../swap/consul-process.ts';
import { argumentsOf, statusOf, textOf } from '../swap/processes.ts';

// What `migrate init` can check if it runs on the server that it asks.

export interface ThisServer {
  readonly pid: number;
  readonly uid: number;
  /** The words after `agent`. They may have secrets. */
  readonly flags: readonly string[];
  readonly isInContainer: boolean;
  /** What runs Consul in the place of systemd, such as `runsv`. */
  readonly supervisor: string | undefined;
}

/** Undefined: the agent is no server, runs on another machine, or is hidden. */
export async function findThisServer({ isServer, fields }: AgentSelf): Promise<ThisServer | undefined> {
  const advertiseAddr = String(fields('AdvertiseAddrLAN'));
  const isHere =
    inNetworks(advertiseAddr, ['127.0.0.0/8']) ||
    Object.values(networkInterfaces()).some((each) => each?.some(({ address }) => address === advertiseAddr));
  if (process.platform !== 'linux' || !isServer || !isHere) return undefined;
  const ports = { serfLan: Number(fields('SerfPortLAN')) };
  const found = findConsulProcess({ bindAddr: advertiseAddr, advertiseAddr, ports, given: {} });
  if (!found.ok) return undefined;
  const { pid, uid } = found.value;
  const { restarter = '' } = await supervisionOf(pid);
  const words = argumentsOf(pid);
  return {
    pid,
    uid,
    flags: words.slice(words.indexOf('agent') + 1),
    // Inside a container, its first process is Consul or the entry point that has started it.
    isInContainer: restarter === 'its container runtime' || argumentsOf(1).includes('agent'),
    supervisor: supervisors.has(restarter) ? restarter : undefined,
  };
}

const dryRunMsMax = 120_000;

/** Makes the server's dry run with the gateway's file, as Consul's user. Returns lines for the operator. */
export function dryRunLines({ pid, uid, flags }: ThisServer, file: string): readonly string[] {
  const own = process.getuid?.();
  if (own !== 0 && own !== uid)
    return [
      "This server's files were not checked. For that, repeat this command as root or as Consul's user.",
    ];
  const place = mkdtempSync(join(tmpdir(), 'grapevine-init-'));
  try {
    const [copy, gid] = [join(place, 'grapevine-agent.hcl'), statusOf(pid, 'Gid')];
    copyFileSync(file, copy);
    if (own !== uid) for (const path of [copy, place]) chownSync(path, uid, gid);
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
    const { status, stderr, error } = spawnSync(program, words, {
      cwd: `/proc/${pid}/cwd`,
      // They are set only after the change of the user, and appear on no command line.
      input: variables.map((each) => `export ${shellWord(each)}\n`).join(''),
      env: { PATH: '/usr/sbin:/usr/bin:/sbin:/bin' },
      encoding: 'utf8',
      timeout: dryRunMsMax,
    });
    if (error !== undefined) return [`This server's files were not checked: ${error.message}.`];
    const findings = stderr
      .split('\n')
      .filter((line) => line !== '' && !line.startsWith('Nothing was changed'));
    return status === 0
      ? [
          'A dry run on this server has found nothing against its swap. Each other machine is checked when its unit starts.',
        ]
      : [
          'A dry run on this server was refused. Fix this on every server before step 1:',
          ...findings.map((line) => `# ${line}`),
        ];
  } finally {
    rmSync(place, { recursive: true, force: true });
  }
}
