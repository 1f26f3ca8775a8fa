import { once } from 'node:events';
import {
  createServer,
  request,
  type ClientRequest,
  type IncomingMessage,
  type ServerResponse,
} from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';

/** A load balancer in front of Consul, with which an operator moves running clients to a gateway. */
export class Balancer {
  #target: string;
  readonly #server = createServer(
    (asked, reply) => void this.#serve(asked, reply).catch(() => reply.destroy()),
  );
  /** Each sends a blocking query again. */
  readonly #waiting = new Set<() => void>();

  private constructor(target: string) {
    this.#target = target;
  }

  static async start(target: string): Promise<Balancer> {
    const balancer = new Balancer(target);
    await once(balancer.#server.listen(0, '127.0.0.1'), 'listening');
    return balancer;
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  /** Blocking queries move at once. A real balancer would drain them, which takes minutes. */
  moveTo(target: string): void {
    this.#target = target;
    for (const again of [...this.#waiting]) again();
  }

  close(): void {
    this.#server.close().closeAllConnections();
  }

  async #serve(asked: IncomingMessage, reply: ServerResponse): Promise<void> {
    const { method, headers, url = '' } = asked;
    const body = await buffer(asked);
    let sent: ClientRequest | undefined;
    const send = (): void => {
      const before = sent;
      const own = request(this.#target + url, { method, headers, agent: false }, (answer) => {
        this.#waiting.delete(send);
        answer.pipe(reply.writeHead(answer.statusCode ?? 500, answer.headers));
      });
      sent = own.on('error', () => sent === own && reply.destroy()).end(body);
      before?.destroy();
    };
    if (method === 'GET' && /[?&]index=/.test(url)) this.#waiting.add(send);
    reply.once('close', () => {
      this.#waiting.delete(send);
      sent?.destroy();
    });
    send();
  }
}
