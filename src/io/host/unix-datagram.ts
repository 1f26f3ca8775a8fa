import { openLibc } from './libc.ts';

// Linux's values of these constants.
const unixFamily = 1;
const datagramCloseOnExec = 0o2000002;
const dontWaitNorSignal = 0x4040;

/**
 * Sends one datagram to a socket in the file system, or to an abstract one, whose path begins with `@`. It does not wait
 * for the receiver. Returns the system's error number; 0: sent.
 */
export type SendToPath = (path: string, message: string) => number;

/** Node has no datagram sockets of this kind, so the system's own functions are called. Rejects where they are missing. */
export async function openUnixDatagrams(): Promise<SendToPath> {
  const { libc, errno } = await openLibc();
  const openSocket = libc.func('int socket(int domain, int type, int protocol)');
  const sendTo = libc.func(
    'int sendto(int fd, const void *data, size_t length, int flags, const void *address, uint32_t addressLength)',
  );
  const fd = Number(openSocket(unixFamily, datagramCloseOnExec, 0));
  return (path, message) => {
    const data = Buffer.from(message);
    // An abstract address begins with a zero byte, a path ends with one.
    const name = path.startsWith('@') ? `\0${path.slice(1)}` : `${path}\0`;
    const address = Buffer.concat([Buffer.from([unixFamily, 0]), Buffer.from(name)]);
    const sent = Number(sendTo(fd, data, data.length, dontWaitNorSignal, address, address.length));
    return sent < 0 ? errno() : 0;
  };
}
