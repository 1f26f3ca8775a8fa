import { makeMigration, type RunningMigration } from '../../../bin/gateway/run-migration.ts';
import { unrestricted } from '../../../compat/acl/access-control.ts';
import { defaultAclSettings } from '../../../compat/acl/acl-settings.ts';
import { Metrics } from '../../../compat/agent/metrics.ts';
import type { Confirmation } from '../../../compat/fleet/fleet-port.ts';
import { Router } from '../../../compat/http/router.ts';
import { answerHere } from '../../../compat/routes/answer-here.ts';
import type { RouteContext } from '../../../compat/routes/context.ts';
import { routeTable } from '../../../compat/routes/table.ts';
import type { Method, Reply } from '../../../compat/wire/http.ts';
import { must } from '../../../src/kernel/assert.ts';
import type { ConfirmScope, Effect } from '../../../src/node/machine-port.ts';
import type { CommandOutcome } from '../../../src/state/command.ts';
import { apiRequest } from '../../support/state.ts';
import type { Clients } from './clients.ts';
import type { SimGateway } from './gateway.ts';
import { sourceAddress } from './source-links.ts';
import type { Life, VirtualTime } from './virtual-time.ts';
import { keepBody } from '../../support/keep-body.ts';

export interface MigrationProcessOptions {
  readonly life: Life;
  readonly time: VirtualTime;
  readonly clients: Clients;
  readonly log: (fields: object, text: string) => void;
  readonly holdMsMax: number;
}

/** What a client was answered. */
export interface HttpAnswer {
  readonly status: number;
  readonly text: string;
}

const router = new Router(routeTable);

/**
 * The migration in one run of a gateway's process: all of the real one, on the gateway's machine. It ends with that run: then it
 * hears nothing any more, and nothing that it does has an effect.
 */
export class MigrationProcess {
  readonly #options: MigrationProcessOptions;
  readonly #context: RouteContext;
  readonly #migration: RunningMigration;
  readonly #onCommit = new Set<(touched: ReadonlySet<string>) => void>();
  readonly #onMembers = new Set<() => void>();

  constructor(options: MigrationProcessOptions) {
    this.#options = options;
    const { gateway } = options.life;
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
              requestsPerSecondMax: 10_000,
              connectionsMax: 64,
              timeoutMs: 10_000,
            },
            sourceId: undefined,
            holdMsMax: options.holdMsMax,
            lagMsMax: 60_000,
            reverseKeysMax: 10_000,
            shadowPercent: 0,
            shadowRequestsPerSecondMax: 1,
            reportWindowMs: 0,
            acl: defaultAclSettings,
          },
          gateway: this.#context.gateway,
          replica: this.#machine.replica,
          random: () => options.life.rng.float(),
          fleet: this.#fleet() as never,
          metrics: new Metrics({ prefix: 'sim', prometheusRetentionMs: 0, nowMs: () => 0 }),
          log: { child: () => this.#log() } as never,
          routeContext: () => this.#context,
          dataDir: undefined,
        },
        false,
      );
    });
    this.#migration = must(migration);
    this.#enter(() => this.#migration.start());
  }

  get isOver(): boolean {
    const { gateway, run } = this.#options.life;
    return gateway.run !== run;
  }

  /** The gateway committed a batch that touched these topics. */
  committed(touched: ReadonlySet<string>): void {
    if (touched.size === 0) return;
    this.#enter(() => {
      for (const listener of [...this.#onCommit]) listener(touched);
    });
  }

  membersChanged(): void {
    this.#enter(() => {
      for (const listener of [...this.#onMembers]) listener();
    });
  }

  /** Another gateway calls. */
  called({ to, id, body, from }: Extract<Effect, { kind: 'called' }>): void {
    const answer = (result: { ok: true; body: Uint8Array } | { ok: false; error: string }): void => {
      if (!this.isOver) this.#gateway.propose({ kind: 'call-answer', pool: 'lan', to, id, result });
    };
    this.#enter(() =>
      this.#migration.serve(body, from).then(
        (reply) => answer({ ok: true, body: reply }),
        (error: unknown) =>
          answer({ ok: false, error: error instanceof Error ? error.message : String(error) }),
      ),
    );
  }

  /** An operator's order; calls `done` with the answer, unless the process ends before. */
  order(what: 'step' | 'panic', body: object, done: (status: number, body: unknown) => void): void {
    this.#enter(async () => {
      const answer = await this.#migration.port.order(what, body, unrestricted);
      done(answer.status, answer.body);
    });
  }

  /** A client's request, as the gateway's HTTP server handles it; calls `done` unless the process ends before. */
  request(method: Method, url: string, body: string | undefined, done: (answer: HttpAnswer) => void): void {
    this.#enter(async () => done(await this.#answer(method, url, body)));
  }

  get #gateway(): SimGateway {
    return this.#options.life.gateway;
  }

  get #machine(): NonNullable<SimGateway['machine']> {
    const { machine } = this.#gateway;
    if (machine === undefined) throw new Error(`${this.#gateway.name} does not run`);
    return machine;
  }

  #enter(work: () => unknown): void {
    this.#options.time.run(this.#options.life, work);
  }

  /** Calls `done` in this process, if it still runs. */
  #later<T>(done: (value: T) => void): (value: T) => void {
    return (value) => this.#enter(() => done(value));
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
        return answerOf(result.reply(await this.#propose(result.command)));
      case 'proxied': {
        const { status, body: whole } = await result.reply;
        if (!(whole instanceof Uint8Array)) throw new Error('the answer is too long for a simulation');
        return { status, text: new TextDecoder().decode(whole) };
      }
      case 'read': {
        if (request.query.has('consistent')) {
          const { kind } = await this.#confirm({ kind: 'key', key: match.rest });
          if (kind !== 'confirmed') return { status: 500, text: 'No cluster leader' };
        }
        return answerOf(result.evaluate(this.#gateway.store, new Set()));
      }
      default:
        throw new Error(`a ${result.kind} cannot be simulated`);
    }
  }

  #propose(command: Parameters<Clients['command']>[1]): Promise<CommandOutcome> {
    return new Promise((resolve) => {
      if (!this.isOver) this.#options.clients.command(this.#gateway, command, this.#later(resolve));
    });
  }

  #confirm(scope: ConfirmScope): Promise<Confirmation> {
    return new Promise((resolve) => {
      if (this.isOver) return;
      this.#options.clients.ask(
        this.#gateway,
        (token) => ({ kind: 'confirm', token, scope }),
        this.#later((answer) => {
          if (answer.kind === 'confirmed') resolve(answer.confirmation);
        }),
      );
    });
  }

  /** What the migration uses of the gateway's process. */
  #fleet(): object {
    const { clients } = this.#options;
    const machine = this.#machine;
    return {
      machine,
      loop: {
        flushed: () => Promise.resolve(),
        propose: (command: never, done: (outcome: CommandOutcome) => void) => {
          if (!this.isOver) clients.command(this.#gateway, command, this.#later(done));
        },
        onCommit: (listener: (touched: ReadonlySet<string>) => void) => {
          this.#onCommit.add(listener);
          return () => this.#onCommit.delete(listener);
        },
      },
      port: {
        confirm: (scope: ConfirmScope) => this.#confirm(scope),
        members: () => machine.swim.members().map((member) => ({ ...member, leaving: false })),
        onMembersChanged: (listener: () => void) => {
          this.#onMembers.add(listener);
          return () => this.#onMembers.delete(listener);
        },
        call: (to: string, service: 'migration', body: Uint8Array, waitMs: number) =>
          new Promise((resolve) => {
            if (this.isOver) return;
            clients.ask(
              this.#gateway,
              (token) => ({ kind: 'call', token, pool: 'lan', to, service, body, waitMs }),
              this.#later((effect) => {
                if (effect.kind === 'call-result') resolve(effect.result);
              }),
            );
          }),
      },
    };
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
