import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';

/** A balancer of connections. After a switch, the open ones stay with the old side until somebody closes them. */
export class TcpBalancer {
  readonly #open = new Map<Socket, number>();
  readonly #server = createServer((client) => {
    const backend = connect(this.#port, '127.0.0.1');
    this.#open.set(client, this.#port);
    const end = (): void => {
      this.#open.delete(client);
      client.destroy();
      backend.destroy();
    };
    for (const socket of [client, backend]) socket.on('error', end).on('close', end);
    client.pipe(backend).pipe(client);
  });
  #port = 0;

  async start(url: string): Promise<void> {
    this.pointAt(url);
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  pointAt(url: string): void {
    this.#port = Number(new URL(url).port);
  }

  closeOldConnections(): void {
    for (const [client, port] of this.#open) if (port !== this.#port) client.destroy();
  }

  close(): void {
    this.#server.close();
    for (const client of this.#open.keys()) client.destroy();
  }
}
