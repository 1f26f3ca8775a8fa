import { existsSync } from 'node:fs';
import { type LogLevel, type LogLine } from '../../kernel/log-line.ts';
import { openUnixDatagrams } from './unix-datagram.ts';

/** Consul's choice of severities: notice for INFO. */
const severities: Readonly<Record<LogLevel, number>> = { error: 3, warn: 4, info: 5, debug: 6, trace: 7 };

/** Where syslog listens on the machines that Consul runs on. */
const machinePaths = ['/dev/log', '/var/run/syslog', '/var/run/log'];

const months = ['Jan', 'Feb', 'Mar', 'Apr', 'May', 'Jun', 'Jul', 'Aug', 'Sep', 'Oct', 'Nov', 'Dec'];

/**
 * Sends lines to the machine's syslog, as Consul under the name `consul`, so that what filters its lines goes on working.
 * `rendered` is the line as text or JSON. `onProblem` learns once why lines are lost, until one arrives again.
 */
export async function openSyslog(
  facility: number,
  onProblem: (why: string) => void,
  paths: readonly string[] = machinePaths,
): Promise<(line: LogLine, rendered: string) => void> {
  const send = await openUnixDatagrams();
  let isLost = false;
  return (line, rendered) => {
    const path = paths.find((each) => existsSync(each));
    const header = `<${facility * 8 + severities[line.level]}>${localStamp(new Date(line.time))} consul[${process.pid}]`;
    const code = path === undefined ? undefined : send(path, `${header}: ${rendered}`);
    const wasLost = isLost;
    isLost = code !== 0;
    if (!isLost || wasLost) return;
    onProblem(code === undefined ? `there is no ${paths.join(', ')}` : `${path}: system error ${code}`);
  };
}

/** As syslog writes it: `Nov  2 15:04:05`, in local time. */
function localStamp(time: Date): string {
  const clock = [time.getHours(), time.getMinutes(), time.getSeconds()];
  const day = String(time.getDate()).padStart(2);
  return `${months[time.getMonth()]} ${day} ${clock.map((part) => String(part).padStart(2, '0')).join(':')}`;
}
