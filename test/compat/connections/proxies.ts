import { once } from 'node:events';
import { createServer, request, type IncomingMessage } from 'node:http';
import { connect, createServer as createTcpServer, type AddressInfo, type Server } from 'node:net';
import { pipeline, type Duplex } from 'node:stream';

// Proxies that require a login, and take every connection to the same port of 127.0.0.1, whatever host it names.

export interface TestProxy {
  /** With user and password. */
  readonly url: string;
  /** The requests so far, such as `CONNECT example.test:443`. */
  readonly asked: string[];
}

const [user, password] = ['user', 'p@ss'];

/** `early` stands for a server's first bytes, which can arrive together with the proxy's reply. */
export function startProxy(early = ''): Promise<TestProxy> {
  const asked: string[] = [];
  const admits = ({ method, url, headers }: IncomingMessage): boolean => {
    asked.push(`${method} ${url}`);
    return headers['proxy-authorization'] === `Basic ${btoa(`${user}:${password}`)}`;
  };
  const server = createServer((incoming, response) => {
    if (!admits(incoming)) return void response.writeHead(407).end();
    const { port, pathname: path } = new URL(incoming.url ?? '');
    const { method, headers } = incoming;
    incoming.pipe(
      request({ host: '127.0.0.1', port, path, method, headers }, (answer) =>
        answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers)),
      ),
    );
  });
  server.on('connect', (incoming: IncomingMessage, socket: Duplex) => {
    if (!admits(incoming)) return void socket.end('HTTP/1.1 407 Proxy Authentication Required\r\n\r\n');
    socket.write(`HTTP/1.1 200 OK\r\n\r\n${early}`);
    join(socket, Number(incoming.url?.split(':').at(-1)));
  });
  return listening('http', server, asked);
}

export function startSocksProxy(early = ''): Promise<TestProxy> {
  const asked: string[] = [];
  const serve = async (socket: Duplex): Promise<void> => {
    const next = async (): Promise<Buffer> => ((await once(socket, 'data')) as [Buffer])[0];
    await next();
    socket.write(Buffer.from([5, 2]));
    if ((await next()).toString() !== `\u0001\u0004${user}\u0004${password}`)
      return void socket.end(Buffer.from([1, 1]));
    socket.write(Buffer.from([1, 0]));
    const wanted = await next();
    const port = wanted.readUInt16BE(wanted.length - 2);
    const isIpv4 = wanted[3] === 1;
    asked.push(
      `SOCKS ${isIpv4 ? wanted.subarray(4, -2).join('.') : wanted.subarray(5, -2).toString()}:${port}`,
    );
    socket.write(Buffer.from([5, 0, 0, 1, 127, 0, 0, 1, 0, 0, ...Buffer.from(early)]));
    join(socket, port);
  };
  return listening(
    'socks5',
    createTcpServer((socket) => void serve(socket)),
    asked,
  );
}

function join(socket: Duplex, port: number): void {
  pipeline(socket, connect(port, '127.0.0.1'), socket, () => undefined);
}

async function listening(scheme: string, server: Server, asked: string[]): Promise<TestProxy> {
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  const { port } = server.address() as AddressInfo;
  return { url: `${scheme}://${user}:${encodeURIComponent(password)}@127.0.0.1:${port}`, asked };
}
