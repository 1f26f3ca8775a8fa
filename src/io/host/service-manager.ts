import { errorText } from '../../kernel/error-text.ts';
import { openUnixDatagrams } from './unix-datagram.ts';
import { openLibc } from './libc.ts';

/** What a service tells the program that runs it, with the protocol of systemd's `sd_notify`. */
export interface ServiceManager {
  ready(): void;
  reloading(): void;
  stopping(): void;
}

const nobody: ServiceManager = { ready: () => {}, reloading: () => {}, stopping: () => {} };

/**
 * Speaks to the socket that `NOTIFY_SOCKET` names, and answers the watchdog (`WATCHDOG_USEC`) from `ready` on. It speaks
 * from this process itself, since systemd by default hears no other of the service. Without the variable nothing is said;
 * `onProblem` learns why nothing can be said.
 */
export async function openServiceManager(
  env: Readonly<NodeJS.ProcessEnv>,
  onProblem: (message: string) => void,
): Promise<ServiceManager> {
  const path = env['NOTIFY_SOCKET'];
  if (path === undefined || path === '') return nobody;
  try {
    const say = await openNotifySocket(path, onProblem);
    const beatMs = watchdogMs(env) / 2;
    let beat: NodeJS.Timeout | undefined;
    return {
      ready: () => {
        say('READY=1');
        if (beatMs > 0) beat ??= setInterval(() => say('WATCHDOG=1'), beatMs);
      },
      reloading: () => say('RELOADING=1', `MONOTONIC_USEC=${process.hrtime.bigint() / 1000n}`),
      stopping: () => say('STOPPING=1'),
    };
  } catch (error) {
    onProblem(errorText(error));
    return nobody;
  }
}

/** Why systemd, if it waits for this process, would never hear that it is ready. */
export async function notifyProblem(env: Readonly<NodeJS.ProcessEnv>): Promise<string | undefined> {
  if (!env['NOTIFY_SOCKET']) return undefined;
  return openLibc().then(
    () => undefined,
    (error: unknown) => `systemd would kill an agent that cannot notify it, and ${errorText(error)}`,
  );
}

async function openNotifySocket(
  path: string,
  onProblem: (message: string) => void,
): Promise<(...lines: readonly string[]) => void> {
  const send = await openUnixDatagrams();
  return (...lines) => {
    const code = send(path, lines.join('\n'));
    if (code !== 0) onProblem(`system error ${code}`);
  };
}

/** Time after which the watchdog ends a silent service; 0: it does not watch this process. */
function watchdogMs(env: Readonly<NodeJS.ProcessEnv>): number {
  const pid = env['WATCHDOG_PID'];
  if (pid !== undefined && pid !== String(process.pid)) return 0;
  return Number(env['WATCHDOG_USEC'] ?? 0) / 1000 || 0;
}
