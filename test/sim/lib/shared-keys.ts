import { Observations, type AnyPlace } from '../../../bench/drills/clients/observations.ts';
import { programsOfKeys, Rounds } from '../../../bench/drills/clients/programs.ts';
import type { Method } from '../../../compat/wire/http.ts';
import { must } from '../../../src/kernel/assert.ts';
import type { Fleet } from './fleet.ts';
import type { SimGateway } from './gateway.ts';
import type { StageBegun } from './moves.ts';
import type { HttpAnswer } from './sim-http.ts';

const pauseMs = 40;
const patienceMs = 4000;

type Send = (
  method: Method,
  url: string,
  body: string | undefined,
  done: (answer: HttpAnswer) => void,
) => void;

/**
 * The drills' programs that share keys, in a fleet of one region. They run at every gateway, and on a host that uses Consul itself.
 * That host is swapped when a cutover begins, and returns to Consul after a rollback.
 */
export class SharedKeys {
  readonly #fleet: Fleet;
  readonly #seen = new Observations(
    (ms) => new Promise((resolve) => this.#fleet.queue.after(ms, () => this.#wake(resolve))),
  );
  #isSwapped = false;
  #rounds: Rounds | undefined;

  constructor(fleet: Fleet) {
    this.#fleet = fleet;
  }

  begin(): void {
    const { gateways, migration } = this.#fleet;
    const places = [
      this.#place('host', (...request) => this.#sendFromHost(...request)),
      ...gateways.map((gateway) =>
        this.#place(gateway.name, (...request) => this.#send(gateway, ...request)),
      ),
    ];
    const request = JSON.stringify({ Node: 'gateway', Checks: [], NodeChecks: [] });
    const session = (): string =>
      (JSON.parse(migration.source.ask('PUT', '/v1/session/create', request)) as { ID: string }).ID;
    this.#rounds = new Rounds(this.#seen, () => places);
    for (const program of programsOfKeys(this.#seen, `${this.#prefix}shared/`, [session(), session()]))
      this.#rounds.add(program, pauseMs);
  }

  begun({ to, stage }: StageBegun): void {
    if (to === 'cutover') this.#isSwapped = true;
    else if (stage === 'done') this.#isSwapped = false;
  }

  stop(): void {
    void this.#seen.stop();
    const counts = this.#rounds?.counts;
    if (counts !== undefined) this.#fleet.migration.counts.set('shared rounds', Math.min(...counts));
  }

  problems(): readonly string[] {
    const { wrong, lostLocks, doubledLocks } = this.#seen;
    return [...wrong, ...lostLocks, ...doubledLocks.map((key) => `two holders of ${key}`)].slice(0, 3);
  }

  get #prefix(): string {
    return must(this.#fleet.migration.prefixes[0]);
  }

  #sendFromHost(...[method, url, body, done]: Parameters<Send>): void {
    const { gateways, migration } = this.#fleet;
    if (this.#isSwapped) return this.#send(must(gateways[0]), method, url, body, done);
    migration.count('request at Consul');
    migration.source.serve(method, url, Buffer.from(body ?? ''), (reply) =>
      done({ ...reply, text: Buffer.from(reply.body).toString() }),
    );
    return undefined;
  }

  #send(gateway: SimGateway, ...request: Parameters<Send>): void {
    this.#fleet.migration.process(gateway)?.request(...request);
  }

  #place(name: string, send: Send): AnyPlace {
    const fleet = this.#fleet;
    const ask: AnyPlace['client']['ask'] = (method, url, body) =>
      new Promise((resolve, reject) => {
        fleet.queue.after(patienceMs, () => this.#wake(() => reject(new Error('no response'))));
        send(method as Method, url, body?.toString(), (answer) => {
          fleet.log(`${name}: ${method} ${url}: ${answer.status} ${answer.text.slice(0, 100)}`);
          this.#wake(() => resolve({ ...answer, index: Number(answer.headers['x-consul-index'] ?? 0) }));
        });
      });
    return { name, kind: 'server', region: 'eu', client: { ask } };
  }

  /** The programs wait for promises, which must go on before the next event. */
  #wake(settle: () => void): void {
    this.#fleet.migration.time.stir();
    settle();
  }
}
