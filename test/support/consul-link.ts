import { once } from 'node:events';
import * as http from 'node:http';
import * as https from 'node:https';
import type { AddressInfo } from 'node:net';

/** The gateways' link to a server of Consul. */
export class ConsulLink {
  /** For how long, or until when, the response to a request is held. `reset`: the request's connection is reset. */
  fault: (url: string) => number | Promise<void> | 'reset' = () => 0;
  readonly #agent: http.Agent;
  readonly #server;

  /** With `ca`, Consul is reached by TLS. */
  constructor(consulUrl: string, ca?: string) {
    const { Agent, request } = ca === undefined ? http : https;
    this.#agent = new Agent({ keepAlive: true, ...(ca !== undefined && { ca }) });
    this.#server = http.createServer((incoming, outgoing) => {
      const {
        url = '',
        method,
        headers: { host: _, ...headers },
      } = incoming;
      const sent = request(consulUrl + url, { method, headers, agent: this.#agent }, (response) => {
        const fault = this.fault(url);
        if (fault === 'reset') return void response.resume().once('end', () => outgoing.destroy());
        response.once('error', () => outgoing.destroy());
        const forward = (): void =>
          void response.pipe(outgoing.writeHead(response.statusCode ?? 502, response.headers));
        if (typeof fault === 'number') setTimeout(forward, fault);
        else void fault.then(forward);
      });
      sent.on('error', () => outgoing.destroy());
      outgoing.once('close', () => outgoing.writableFinished || sent.destroy());
      incoming.pipe(sent);
    });
    this.#server.keepAliveTimeout = 0;
  }

  async open(): Promise<string> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  close(): void {
    this.#server.close().closeAllConnections();
    this.#agent.destroy();
  }
}
