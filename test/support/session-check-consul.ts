import { once } from 'node:events';
import { createServer, request, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { FleetClient } from './fleet-client.ts';

interface Check {
  readonly Node: string;
  readonly CheckID: string;
  readonly Name: string;
  readonly Type: string;
  readonly CreateIndex: number;
  readonly ModifyIndex: number;
}

interface Session {
  readonly ID: string;
  readonly Name: string;
  readonly Node: string;
}

/**
 * Stands before a real Consul and adds the checks of type `session`, as Consul 1.21.4 has them: the start and the end of a session change
 * their status and the indexes of all lists, but not their own `ModifyIndex`. A check follows the sessions that have its `Name`.
 */
export class SessionCheckConsul {
  /** How many requests had `?pretty`, which a gateway never adds by itself. */
  readsOfClients = 0;
  /** A test may hold a request back. */
  before: (url: string) => Promise<void> | undefined = () => undefined;
  readonly #url: string;
  readonly #consul: FleetClient;
  /** By the index of a change that a session has made, the `ModifyIndex` that the check keeps. */
  readonly #kept = new Map<number, number>();
  /** Responses wait for it, so that none shows a change before it is in `#kept`. */
  #changed: Promise<unknown> = Promise.resolve();
  readonly #server = createServer((incoming, outgoing) => {
    this.#serve(incoming, outgoing).catch(() => outgoing.destroy());
  });

  constructor(consulUrl: string) {
    this.#url = consulUrl;
    this.#consul = new FleetClient(consulUrl);
  }

  async open(): Promise<string> {
    this.#server.keepAliveTimeout = 0;
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  close(): void {
    this.#server.close().closeAllConnections();
    this.#consul.close();
  }

  async #serve(incoming: IncomingMessage, outgoing: ServerResponse): Promise<void> {
    const { url = '', method } = incoming;
    const { 'content-length': _, 'transfer-encoding': __, ...headers } = incoming.headers;
    if (url.includes('pretty')) this.readsOfClients += 1;
    const given = await buffer(incoming);
    await this.before(url);
    const ended = await this.#session(/^\/v1\/session\/destroy\/([^?]+)/.exec(url)?.[1]);
    const sent = request(this.#url + url, { method, headers: { ...headers, 'accept-encoding': 'identity' } });
    outgoing.once('close', () => outgoing.writableFinished || sent.destroy());
    sent.on('error', () => outgoing.destroy());
    sent.end(url.startsWith('/v1/txn') ? await this.#withRealIndexes(given.toString()) : given);
    const [response] = (await once(sent, 'response')) as [IncomingMessage];
    const body = await buffer(response);
    if (response.statusCode === 200) {
      const isCreation = url.startsWith('/v1/session/create');
      const begun = await this.#session(isCreation ? (JSON.parse(body.toString()) as Session).ID : undefined);
      if (begun !== undefined) this.#change(begun, 'passing', `Session '${begun.ID}' in force`);
      if (ended !== undefined) this.#change(ended, 'critical', `Session '${ended.ID}' is invalid`);
    }
    await this.#changed;
    const { 'content-length': ___, 'transfer-encoding': ____, ...kept } = response.headers;
    const hasChecks = url.startsWith('/v1/health/') && response.statusCode === 200;
    outgoing.writeHead(response.statusCode ?? 502, kept).end(hasChecks ? this.#withKeptIndexes(body) : body);
  }

  async #session(id: string | undefined): Promise<Session | undefined> {
    return id === undefined ? undefined : (await this.#consul.json<Session[]>(`/v1/session/info/${id}`))[0];
  }

  #checksOf(node: string): Promise<readonly Check[]> {
    return this.#consul.json<Check[]>(`/v1/health/node/${node}`);
  }

  #change({ Node, Name }: Session, Status: string, Output: string): void {
    this.#changed = this.#changed.then(async () => {
      for (const check of await this.#checksOf(Node)) {
        if (check.Type !== 'session' || check.Name !== Name) continue;
        const Check = { ...check, Status, Output };
        await this.#consul.json('/v1/catalog/register', { Node, SkipNodeUpdate: true, Check });
        const now = (await this.#checksOf(Node)).find(({ CheckID }) => CheckID === check.CheckID);
        this.#kept.set(now?.ModifyIndex ?? 0, this.#shownIndex(check));
      }
    });
  }

  #shownIndex({ ModifyIndex }: Check): number {
    return this.#kept.get(ModifyIndex) ?? ModifyIndex;
  }

  #withKeptIndexes(body: Buffer): string {
    return JSON.stringify(JSON.parse(body.toString()), (_, value: Check | null) =>
      value?.Type === 'session' ? { ...value, ModifyIndex: this.#shownIndex(value) } : value,
    );
  }

  /** A compare-and-set of a check succeeds only with the index that is shown. */
  async #withRealIndexes(body: string): Promise<string> {
    const [only, ...others] = JSON.parse(body) as { Check?: { Verb: string; Check: Check } }[];
    if (only?.Check?.Verb !== 'cas' || others.length > 0) return body;
    const { Check } = only.Check;
    const real = (await this.#checksOf(Check.Node)).find(({ CheckID }) => CheckID === Check.CheckID);
    const ModifyIndex = real && this.#shownIndex(real) === Check.ModifyIndex ? real.ModifyIndex : 1;
    return JSON.stringify([{ Check: { Verb: 'cas', Check: { ...Check, ModifyIndex } } }]);
  }
}
