import { makeMigration, type RunningMigration } from '../../../bin/gateway/run-migration.ts';
import { unrestricted } from '../../../compat/acl/access-control.ts';
import { defaultAclSettings } from '../../../compat/acl/acl-settings.ts';
import { Metrics } from '../../../compat/agent/metrics.ts';
import { Router } from '../../../compat/http/router.ts';
import { answerHere } from '../../../compat/routes/answer-here.ts';
import type { MigrationOrder, MigrationQuestion } from '../../../compat/routes/grapevine/migration-port.ts';
import type { RouteContext } from '../../../compat/routes/context.ts';
import { routeTable } from '../../../compat/routes/table.ts';
import type { Method, Reply } from '../../../compat/wire/http.ts';
import { wholeAnswer } from '../../../compat/wire/take-answer.ts';
import { must } from '../../../src/kernel/assert.ts';
import type { CommandOutcome } from '../../../src/state/command.ts';
import { apiRequest } from '../../support/state.ts';
import type { Process, SimGateway } from './gateway.ts';
import { sourceAddress } from './source-links.ts';
import type { Life, VirtualTime } from './virtual-time.ts';
import { keepBody } from '../../support/keep-body.ts';

export interface MigrationProcessOptions {
  readonly life: Life;
  readonly time: VirtualTime;
  readonly log: (fields: object, text: string) => void;
  readonly holdMsMax: number;
  readonly requestsPerSecondMax: number;
  readonly shadowPercent: number;
}

/** What a client was answered. */
export interface HttpAnswer {
  readonly status: number;
  readonly text: string;
}

const router = new Router(routeTable);

/**
 * The migration in one run of a gateway's process: all of the real one, on the gateway's loop. It ends with that run: then it
 * hears nothing any more, and nothing that it does has an effect.
 */
export class MigrationProcess {
  readonly #options: MigrationProcessOptions;
  readonly #context: RouteContext;
  readonly #migration: RunningMigration;
  readonly #process: Process;

  constructor(options: MigrationProcessOptions) {
    this.#options = options;
    const { gateway } = options.life;
    this.#process = gateway.process;
    this.#context = contextOf(options.life);
    let migration: RunningMigration | undefined;
    this.#enter(() => {
      migration = makeMigration(
        {
          keepBody,
          settings: {
            source: {
              addresses: [sourceAddress(gateway)],
              token: '',
              tls: {},
              requestsPerSecondMax: options.requestsPerSecondMax,
              connectionsMax: 64,
              timeoutMs: 10_000,
            },
            sourceId: undefined,
            holdMsMax: options.holdMsMax,
            lagMsMax: 60_000,
            reverseKeysMax: 10_000,
            shadowPercent: options.shadowPercent,
            shadowRequestsPerSecondMax: 50,
            reportWindowMs: 0,
            acl: defaultAclSettings,
          },
          gateway: this.#context.gateway,
          replica: this.#process.machine.replica,
          random: () => options.life.rng.float(),
          secret: Buffer.from(options.life.rng.split('secret').hex(64), 'hex'),
          fleet: this.#process,
          metrics: new Metrics({ prefix: 'sim', prometheusRetentionMs: 0, nowMs: () => 0 }),
          log: { child: () => this.#log() } as never,
          routeContext: () => this.#context,
          dataDir: undefined,
        },
        false,
      );
    });
    this.#migration = must(migration);
    this.#process.services.migration = (body, from) => this.#migration.serve(body, from);
    this.#enter(() => this.#migration.start());
  }

  get isOver(): boolean {
    const { gateway, run } = this.#options.life;
    return gateway.run !== run;
  }

  /** An operator's order; calls `done` with the answer, unless the process ends before. */
  order(what: MigrationOrder, body: object, done: (status: number, body: unknown) => void): void {
    this.#enter(async () => {
      const answer = await this.#migration.port.order(what, body, unrestricted);
      done(answer.status, answer.body);
    });
  }

  /** An operator's question; calls `done` with the answer, unless the process ends before. */
  ask(what: MigrationQuestion, query: Readonly<Record<string, string>>, done: (body: unknown) => void): void {
    this.#enter(async () => done((await this.#migration.port.ask(what, query, unrestricted)).body));
  }

  /** A client's request, as the gateway's HTTP server handles it; calls `done` unless the process ends before. */
  request(method: Method, url: string, body: string | undefined, done: (answer: HttpAnswer) => void): void {
    this.#enter(async () => done(await this.#answer(method, url, body)));
  }

  get #gateway(): SimGateway {
    return this.#options.life.gateway;
  }

  #enter(work: () => unknown): void {
    this.#options.time.run(this.#options.life, work);
  }

  async #answer(method: Method, url: string, body: string | undefined): Promise<HttpAnswer> {
    const request = apiRequest(method, url, body);
    const match = router.match(request.path);
    if (match === undefined) throw new Error(`no route for ${method} ${url}`);
    const asked = { ...request, rest: match.rest, caller: unrestricted };
    const { route } = match;
    const context = this.#context;
    const result =
      this.#migration.interceptor.intercept(asked, route, context) ??
      answerHere({ request: asked, route, context });
    switch (result.kind) {
      case 'reply':
        return answerOf(result);
      case 'deferred':
        return answerOf(await result.reply);
      case 'write':
        return answerOf(
          result.reply(
            await new Promise<CommandOutcome>((done) => this.#process.loop.propose(result.command, done)),
          ),
        );
      case 'proxied': {
        const { status, body: whole } = await result.reply;
        if (!(whole instanceof Uint8Array)) throw new Error('the answer is too long for a simulation');
        return { status, text: new TextDecoder().decode(whole) };
      }
      case 'read': {
        if (request.query.has('consistent')) {
          const { kind } = await this.#process.port.confirm({ kind: 'key', key: match.rest });
          if (kind !== 'confirmed') return { status: 500, text: 'No cluster leader' };
        }
        const answer = wholeAnswer(result.evaluate(this.#gateway.store, new Set()));
        if (this.#options.shadowPercent > 0)
          this.#migration.interceptor.observerOf?.(asked, route)?.({ ...answer, tookMs: 0 });
        return answerOf(answer);
      }
      default:
        throw new Error(`a ${result.kind} cannot be simulated`);
    }
  }

  #log(): object {
    const { log } = this.#options;
    return { info: log, warn: log, error: log, debug: () => {} };
  }
}

function answerOf({ status, body }: Pick<Reply, 'status' | 'body'>): HttpAnswer {
  return { status, text: typeof body === 'string' ? body : new TextDecoder().decode(body) };
}

function contextOf({ gateway, rng }: Life): RouteContext {
  const context: Partial<RouteContext> = {
    view: gateway.store,
    gateway: {
      nodeName: gateway.name,
      nodeId: gateway.nodeId,
      datacenter: 'dc1',
      version: '0.0.0',
      address: gateway.endpoint.address,
      nodeMeta: {},
      taggedAddresses: {},
      serverPort: 8300,
    },
    limits: { kvValueBytesMax: 524_288, txnBytesMax: 524_288, txnOpsMax: 64, sessionTtlMsMin: 10_000 },
    nowMs: () => Date.now(),
    monoMs: () => performance.now(),
    newId: () => `${rng.hex(8)}-${rng.hex(4)}-4${rng.hex(3)}-8${rng.hex(3)}-${rng.hex(12)}`,
  };
  return context as RouteContext;
}
