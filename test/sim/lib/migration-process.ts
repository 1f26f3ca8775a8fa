import { makeMigration, type RunningMigration } from '../../../daemon/gateway/run-migration.ts';
import { unrestricted, type Resolution } from '../../../compat/acl/access-control.ts';
import { defaultAclSettings } from '../../support/acl-settings.ts';
import { Metrics } from '../../../compat/agent/metrics.ts';
import { outcomeOfPacket } from '../../../compat/dns/count-answer.ts';
import { newCounters } from '../../../compat/dns/counters.ts';
import { QueryHandler } from '../../../compat/dns/query-handler.ts';
import { SessionRenewals } from '../../../compat/fleet/session-renewals.ts';
import type { MigrationCommand, MigrationQuestion } from '../../../compat/routes/grapevine/migration-port.ts';
import type { RouteContext } from '../../../compat/routes/context.ts';
import type { Method } from '../../../compat/wire/http.ts';
import { must } from '../../../src/kernel/assert.ts';
import { scheduler } from '../../../src/runtime/scheduler.ts';
import { defaultDnsConfig } from '../../compat/dns/catalog-fixture.ts';
import { questionPacket } from '../../compat/dns/dns-client.ts';
import type { Process } from './gateway.ts';
import { sourceAddress } from './source-links.ts';
import type { Life, VirtualTime } from './virtual-time.ts';
import { keepBody } from '../../support/keep-body.ts';
import { contextOf, simHttp, type HttpAnswer, type SimHttp } from './sim-http.ts';
import { defaultsOf } from '../../../compat/config/own-key.ts';
import { migrationKeys } from '../../../compat/config/own-keys.ts';

export interface MigrationProcessOptions {
  readonly life: Life;
  readonly time: VirtualTime;
  readonly log: (fields: object, text: string) => void;
  readonly onDefect: (error: unknown) => void;
  readonly writePauseMsMax: number;
  readonly requestsPerSecondMax: number;
  readonly shadowPercent: number | undefined;
  readonly lagMsMax: number;
}

/**
 * The migration in one run of a gateway's process: all of the real one, on the gateway's loop. It ends with that run: then it
 * hears nothing any more, and nothing that it does has an effect.
 */
export class MigrationProcess {
  readonly #options: MigrationProcessOptions;
  readonly #context: RouteContext;
  readonly #migration: RunningMigration;
  readonly #http: SimHttp;
  readonly #process: Process;

  constructor(options: MigrationProcessOptions) {
    this.#options = options;
    const { gateway } = options.life;
    this.#process = gateway.process;
    let migration: RunningMigration | undefined;
    this.#context = contextOf(options.life, () => migration?.copy);
    this.#enter(() => {
      migration = makeMigration(
        {
          keepBody,
          settings: {
            ...defaultsOf(migrationKeys),
            source: {
              addresses: [sourceAddress(gateway)],
              token: '',
              tls: {},
              requestsPerSecondMax: options.requestsPerSecondMax,
              connectionsMax: 64,
              timeoutMs: 10_000,
            },
            writePauseMsMax: options.writePauseMsMax,
            lagMsMax: options.lagMsMax,
            reverseKeysMax: 10_000,
            shadowPercent: options.shadowPercent ?? 100,
            shadowRequestsPerSecondMax: 50,
            reportWindowMs: 0,
            bypassWindowMs: 600_000,
            isSet: (key) => key === 'migration.shadow.percent' && options.shadowPercent !== undefined,
            acl: defaultAclSettings,
          },
          gateway: this.#context.gateway,
          replica: this.#process.machine.replica,
          random: () => options.life.rng.float(),
          secret: Buffer.from(options.life.rng.split('secret').hex(64), 'hex'),
          fleet: this.#process,
          metrics: new Metrics({ prefix: 'sim', prometheusRetentionMs: 0, wallMs: () => 0 }),
          log: { child: () => this.#log() } as never,
          routeContext: () => this.#context,
          dataDir: undefined,
        },
        false,
      );
    });
    this.#migration = must(migration);
    const { interceptor } = this.#migration;
    this.#http = simHttp(options.life, { context: this.#context, interceptor, onDefect: options.onDefect });
    this.#process.services.migration = (body, from) => this.#migration.serve(body, from);
    this.#enter(() => this.#migration.start());
  }

  get isOver(): boolean {
    const { gateway, run } = this.#options.life;
    return gateway.run !== run;
  }

  get tombstonesNeededFrom(): number | undefined {
    return this.#migration.tombstonesNeededFrom();
  }

  /** An operator's order; calls `done` with the answer, unless the process ends before. */
  order(what: MigrationCommand, body: object, done: (status: number, body: unknown) => void): void {
    this.#enter(async () => {
      const answer = await this.#migration.port.execute(what, body, unrestricted);
      done(answer.status, answer.body);
    });
  }

  /** An operator's question; calls `done` with the answer, unless the process ends before. */
  ask(what: MigrationQuestion, query: Readonly<Record<string, string>>, done: (body: unknown) => void): void {
    this.#enter(async () => done((await this.#migration.port.ask(what, query, unrestricted)).body));
  }

  /** A client's request; calls `done` unless the process ends before. */
  request(
    method: Method,
    url: string,
    body: string | undefined,
    done: (answer: HttpAnswer) => void,
    headers: Record<string, string> = {},
  ): void {
    this.#enter(async () => done(await this.#http(method, url, body, { headers })));
  }

  /** From now on the routes renew the gateways' own sessions, as those of a real process do. */
  serveRenewals(): void {
    const sessions = new SessionRenewals(this.#process, this.#context.view);
    Object.assign(this.#context, { sessions });
    this.#process.services.renewSession = (id) => sessions.renewForPeer(id);
  }

  /** A read by a page of the UI. */
  browse(url: string): void {
    this.#enter(() => this.#http('GET', url, undefined, { headers: { 'x-grapevine-ui': '1' } }));
  }

  /** A DNS query for addresses. `done` gets `ok`, or the name of the error. */
  lookUp(name: string, done: (outcome: string) => void): void {
    const { view, fleetMs, monoMs } = this.#context;
    const handler = new QueryHandler({
      view,
      wallMs: fleetMs,
      monoMs,
      scheduler,
      config: defaultDnsConfig,
      datacenter: 'dc1',
      translateWanAddrs: false,
      freshness: () => this.#process.port.freshness({ kind: 'catalog' }),
      random: () => this.#options.life.rng.float(),
      counters: newCounters(),
      responses: () => this.#migration.interceptor.responses?.(),
      remote: (datacenter) => this.#migration.catalogElsewhere(datacenter),
      execute: () => ({ kind: 'unknown' }),
      caller: () => unrestricted,
      onDefect: this.#options.onDefect,
    });
    const question = questionPacket({ name, type: 'A' }, 1);
    this.#enter(async () => done(outcomeOfPacket(must(await handler.answer(question, 'udp', '127.0.0.1')))));
  }

  /** Resolves a client's token by Consul's ACLs. */
  resolve(secret: string, done: (resolution: Resolution) => void): void {
    this.#enter(async () => done(await this.#migration.access.resolve(secret)));
  }

  /** A client that hangs up after `ms`. */
  abandon(url: string, ms: number): void {
    this.#enter(() => {
      const left = new AbortController();
      setTimeout(() => left.abort(), ms);
      return this.#http('GET', url, undefined, { signal: left.signal }).catch(() => undefined);
    });
  }

  #enter(work: () => unknown): void {
    this.#options.time.run(this.#options.life, work);
  }

  #log(): object {
    const { log } = this.#options;
    return { info: log, warn: log, error: log, debug: () => {} };
  }
}
