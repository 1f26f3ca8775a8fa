import { expect } from '@jest/globals';
import type { MigrationCommand, MigrationQuestion } from '../../../compat/routes/grapevine/migration-port.ts';
import type { Method } from '../../../compat/wire/http.ts';
import type { Gate } from '../../../migration/gates/gates.ts';
import type { Report } from '../../../migration/report/model.ts';
import { parseReport } from '../../../migration/report/parse.ts';
import type { StepReport } from '../../../migration/steps/step-coordinator.ts';
import { must } from '../../../src/kernel/assert.ts';
import type { SimGateway } from './gateway.ts';
import { Rng } from './rng.ts';
import { play, prefix, type Scene } from './scene.ts';
import { mostGates } from '../../support/skips.ts';

/** The operator and the clients of a scene. */
export class Site {
  readonly scene: Scene;
  readonly #rng = new Rng('clients');

  constructor(scene: Scene) {
    this.scene = scene;
  }

  order<T>(what: MigrationCommand, body: object): Promise<T> {
    return this.#until((done) =>
      this.#at(this.scene.other).order(what, body, (_, answer) => done(answer as T)),
    );
  }

  ask<T>(what: MigrationQuestion, query: Readonly<Record<string, string>> = {}): Promise<T> {
    return this.#until((done) => this.#at(this.scene.other).ask(what, query, (answer) => done(answer as T)));
  }

  request(at: SimGateway, method: Method, key: string, value?: string): Promise<number> {
    return this.#until((done) =>
      this.#at(at).request(method, `/v1/kv/${prefix}${key}`, value, ({ status }) => done(status)),
    );
  }

  async report(): Promise<Report> {
    const read = parseReport(JSON.stringify(await this.ask('report', { prefix, settle: '6s' })));
    if (!read.ok) throw new Error(read.error);
    return read.value;
  }

  async gate(name: string, phase: string, more: object = {}): Promise<Gate> {
    const { gates } = await this.order<StepReport>('step', { prefix, phase, dryRun: true, ...more });
    return must(gates.find((gate) => gate.name === name));
  }

  async step(phase: string): Promise<void> {
    const made = await this.order<StepReport>('step', { prefix, phase, skip: mostGates, reason: 'test' });
    expect(made).toMatchObject({ result: 'done' });
  }

  restart(): Promise<unknown> {
    return this.order('report-restart', { prefix, reason: 'a new window' });
  }

  /** Clients behind a load balancer make 60 requests a second, of which one in 25 is a write. */
  async work(requests: number): Promise<void> {
    const { fleet, pass } = this.scene;
    for (let made = 0; made < requests; made += 1) {
      const process = this.#at(must(fleet.gateways[made % 3]));
      const url = `/v1/kv/${prefix}app/${Math.floor(this.#rng.range(0, 20))}`;
      if (this.#rng.chance(0.04)) process.request('PUT', url, `${fleet.nowMs}`, () => {});
      else process.request('GET', url, undefined, () => {});
      if (made % 6 === 5) await pass(this.#rng.range(50, 150));
    }
  }

  /** A client writes a key twice and reads it. A cache before Consul responds with the first value. */
  async readThroughCache(): Promise<void> {
    const { fleet, other, pass } = this.scene;
    const { source, links } = fleet.migration;
    const url = `/v1/kv/${prefix}app/cached`;
    await this.request(other, 'PUT', 'app/cached', 'old');
    const body = source.ask('GET', url);
    const headers = { 'x-consul-index': must(/"ModifyIndex": ?(\d+)/.exec(body)?.[1]) };
    await this.request(other, 'PUT', 'app/cached', 'new');
    links.proxy = (_, request) =>
      request.startsWith(`GET ${url}`) && !request.includes('consistent')
        ? { status: 200, headers, body: Buffer.from(body) }
        : undefined;
    await this.request(other, 'GET', 'app/cached');
    links.proxy = () => undefined;
    await pass(2000);
  }

  /** No gateway reaches Consul for a while. Resolves when replication has caught up. */
  async cutLinks(ms: number): Promise<void> {
    const { fleet, pass } = this.scene;
    for (const gateway of fleet.gateways) fleet.migration.links.cut(gateway, ms);
    await pass(ms + 15_000);
  }

  #at(gateway: SimGateway) {
    return must(this.scene.fleet.migration.process(gateway));
  }

  async #until<T>(begin: (done: (value: T) => void) => void): Promise<T> {
    const results: T[] = [];
    begin((value) => results.push(value));
    for (let ms = 0; results.length === 0 && ms < 120_000; ms += 50) await this.scene.pass(50);
    return must(results[0]);
  }
}

export const atSite = (script: (site: Site) => Promise<void>, groupSize = 3): Promise<unknown> =>
  play((scene) => script(new Site(scene)), groupSize, { shadowPercent: 100, lagMsMax: 5000 });
