import { once } from 'node:events';
import { type ClientRequest, createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { Agent, request } from 'node:https';
import type { AddressInfo } from 'node:net';
import type { Machine } from './machine.ts';
import { isPatient } from '../patience.ts';

const checkEveryMs = 1000;
const failuresUntilDown = 2;
const checkMsMax = isPatient ? 10_000 : checkEveryMs;

interface Backend {
  readonly server: Machine;
  readonly isHealthy: (server: Machine, signal: AbortSignal) => Promise<boolean>;
  readonly inFlight: Set<ClientRequest>;
  failures: number;
  /** Why the last check failed. */
  problem?: string | undefined;
}

/**
 * As deploy/fleet/haproxy.cfg: HTTP in, HTTPS out, to servers that pass their health check. It is harder on the gateways than
 * that file: each request goes to the next server, and it does not try a refused connection again at another server.
 */
export class Balancer {
  readonly #agent: Agent;
  readonly #listener = createServer((incoming, outgoing) => this.#forward(incoming, outgoing));
  readonly #timer = setInterval(() => this.#check(), checkEveryMs).unref();
  #backends: readonly Backend[] = [];

  #turn = 0;

  private constructor(ca: string) {
    this.#agent = new Agent({ keepAlive: true, ca });
  }

  static async start(ca: string): Promise<Balancer> {
    const balancer = new Balancer(ca);
    balancer.#listener.keepAliveTimeout = 0;
    await once(balancer.#listener.listen(0, '127.0.0.1'), 'listening');
    return balancer;
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#listener.address() as AddressInfo).port}`;
  }

  /** New requests go to these servers. Requests in progress end where they began. */
  pointAt(servers: readonly Machine[], isHealthy: Backend['isHealthy']): void {
    this.#backends = servers.map((server) => ({ server, isHealthy, inFlight: new Set(), failures: 0 }));
  }

  close(): void {
    clearInterval(this.#timer);
    this.#listener.close().closeAllConnections();
    this.#agent.destroy();
  }

  #check(): void {
    for (const backend of this.#backends) {
      void backend
        .isHealthy(backend.server, AbortSignal.timeout(checkMsMax))
        .then((isHealthy) => (isHealthy ? undefined : 'not ready'), String)
        .then((problem) => {
          backend.problem = problem;
          backend.failures = problem === undefined ? 0 : backend.failures + 1;
          if (backend.failures === failuresUntilDown) for (const each of backend.inFlight) each.destroy();
        });
    }
  }

  #forward(incoming: IncomingMessage, outgoing: ServerResponse): void {
    const healthy = this.#backends.filter(({ failures }) => failures < failuresUntilDown);
    const backend = healthy[this.#turn++ % healthy.length];
    if (backend === undefined) {
      const problems = this.#backends.map(({ server, problem }) => `${server.name}: ${problem}`);
      outgoing.writeHead(503).end(`no server is available (${problems.join('; ')})`);
      return;
    }
    const { host: _, ...headers } = incoming.headers;
    const options = {
      method: incoming.method,
      headers,
      agent: this.#agent,
      servername: backend.server.servername,
    };
    const sent = request(`${backend.server.url}${incoming.url}`, options, (response) => {
      outgoing.writeHead(response.statusCode ?? 502, response.headers);
      response.once('error', () => outgoing.destroy()).pipe(outgoing);
    });
    backend.inFlight.add(sent);
    sent.once('close', () => backend.inFlight.delete(sent));
    sent.on('error', ({ message }) => {
      if (outgoing.headersSent) outgoing.destroy();
      else outgoing.writeHead(502).end(message);
    });
    outgoing.once('close', () => outgoing.writableFinished || sent.destroy());
    incoming.pipe(sent);
  }
}
