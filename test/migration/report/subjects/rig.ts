import { EventEmitter } from 'node:events';
import { callerWith } from '../../../../compat/acl/access-control.ts';
import { allowsAll, type Authorizer } from '../../../../compat/acl/authorizer.ts';
import { askerOfQuestion } from '../../../../compat/dns/count-answer.ts';
import { countResponse } from '../../../../compat/http/records/count-response.ts';
import type { Exchange } from '../../../../compat/http/exchange.ts';
import { ResponseCounts, timeClassOf, type ResponseSink } from '../../../../compat/wire/response-counts.ts';
import { healthOf } from '../../../../migration/operators/report/report-health.ts';
import { buildReport } from '../../../../migration/report/build.ts';
import type { Report } from '../../../../migration/report/model.ts';
import { Redactor } from '../../../../migration/report/rules/redactor.ts';
import { SubjectCounter } from '../../../../migration/report/subjects/subject-counter.ts';
import { sumSubjects } from '../../../../migration/report/subjects/sum-subjects.ts';
import { must } from '../../../../src/kernel/assert.ts';
import type { Phase } from '../../../../src/state/migration/phases.ts';
import { ownReadHeader } from '../../../../compat/light/protocol.ts';
import { catalogRoutes } from '../../../../compat/routes/catalog/catalog.ts';
import { kvRoutes } from '../../../../compat/routes/kv/kv.ts';
import { sessionRoutes } from '../../../../compat/routes/session/session.ts';
import { CopyFacts } from '../../../../migration/report/subjects/copy-facts.ts';
import { getKv } from '../../../../src/state/kv/kv.ts';
import { FakePhases, ruleOf } from '../../../support/live-gateway.ts';
import { StateFixture } from '../../../support/state.ts';
import { endMs, facts, syntheticEvidence } from '../synthetic.ts';

export interface Sent {
  readonly host: string;
  readonly token: string;
  /** With its method unless that is GET, or a DNS name. */
  readonly path: string;
  /** A status, `empty`, or a DNS code. */
  readonly got: string;
  readonly body?: string | Uint8Array;
  /** Of the response, beside its index 7. */
  readonly headers?: readonly string[];
  /** The body of the request. */
  readonly sent?: string;
  readonly tookMs?: number;
  readonly permissions?: Authorizer;
  /** A light agent reads this for a DNS query. */
  readonly isForDns?: boolean;
  readonly gateway?: number;
}

const evidence = syntheticEvidence({ reads: 6000 });
const bases = new Map<Phase, Report>();

function baseIn(phase: Phase): Report {
  const run = facts();
  const isCompared = phase === 'shadow' || phase === 'local-reads';
  const parts = evidence.parts.map((part) =>
    isCompared ? part : { ...part, cells: [], scopes: [], timeline: [], sweeps: [], samples: [] },
  );
  const base =
    bases.get(phase) ??
    buildReport({ ...evidence, parts }, { ...run, rules: run.rules.map((rule) => ({ ...rule, phase })) });
  bases.set(phase, base);
  return base;
}

/** Three gateways that count what a test says they have sent, from the exit on. The token `x` has the secret `secret-x`. */
export class CountingFleet {
  nowMs = endMs;
  readonly unregistered = new Set<string>();
  mayName = true;
  /** What a look at Consul says of a refused or filtered request. */
  isAsAtConsul: boolean | undefined;
  #phase: Phase = 'shadow';
  readonly #state = new StateFixture();
  readonly #phases = new FakePhases(ruleOf('kv', '', 'shadow'), ruleOf('catalog', '', 'shadow'));
  readonly #copy = new CopyFacts(this.#state.store, this.#phases);
  readonly gateways = evidence.parts.map(({ gateway }) => {
    const counter = new SubjectCounter(
      { nodeName: gateway.name, datacenter: 'dc1' },
      new Redactor('redacted', 'per-fleet', new Uint8Array(32)),
      () => this.nowMs,
      this.#copy,
      () => Promise.resolve(this.isAsAtConsul),
    );
    counter.open(undefined);
    const sent = new ResponseCounts();
    const sink: ResponseSink = {
      add: (each, asker) => {
        sent.add(each);
        counter.add(each, must(asker));
      },
      readForDns: (each, asker) => counter.readForDns(each, asker),
    };
    return { gateway, counter, sent, sink };
  });
  #restartMs = endMs;
  #turn = 0;

  get phase(): Phase {
    return this.#phase;
  }

  set phase(phase: Phase) {
    this.#phase = phase;
    this.#phases.set(ruleOf('kv', '', phase), ruleOf('catalog', '', phase));
  }

  /** Changes the gateways' copy. */
  write(method: 'PUT' | 'DELETE', path: string, body = ''): string {
    return this.#state.request([...kvRoutes, ...catalogRoutes, ...sessionRoutes], method, `/v1/${path}`, body)
      .body;
  }

  register(Service: string, Node = 'n'): void {
    this.write(
      'PUT',
      'catalog/register',
      JSON.stringify({ Node, Address: '10.0.0.9', Service: { Service } }),
    );
  }

  deregister(ServiceID: string): void {
    this.write('PUT', 'catalog/deregister', JSON.stringify({ Node: 'n', ServiceID }));
  }

  lock(key: string): void {
    const { ID } = JSON.parse(this.write('PUT', 'session/create', '{"Node":"n","NodeChecks":[]}')) as {
      ID: string;
    };
    this.write('PUT', `kv/${key}?acquire=${ID}`);
  }

  indexOf(key: string): number {
    return must(getKv(this.#state.store, key)).modifyIndex;
  }

  send({ host, token, path, got, body, gateway, ...more }: Sent, times = 1): void {
    const { headers = [], sent = '', tookMs = 0, permissions = allowsAll, isForDns = false } = more;
    const [url = '', method = 'GET'] = path.split(' ').toReversed();
    const asked = {
      token: `secret-${token}`,
      caller: callerWith(permissions, token),
      body: Buffer.from(sent),
    };
    const shares = gateway === undefined ? [0, 1, 2].map((at) => Math.floor((times + at) / 3)) : [times];
    for (const count of shares.filter((each) => each > 0)) {
      const own = must(this.gateways[gateway ?? this.#turn++ % 3]).sink;
      const sink: ResponseSink = { ...own, add: (each, asker) => own.add({ ...each, count }, asker) };
      if (!url.startsWith('/')) {
        sink.add(
          { kind: 'dns', outcome: got, by: 'gateway', fromMs: timeClassOf(tookMs), count: 1 },
          { ...askerOfQuestion(url, host, ['consul.']), caller: asked.caller },
        );
        continue;
      }
      const req = {
        url,
        method,
        headers: isForDns ? { [ownReadHeader]: '1' } : {},
        socket: { remoteAddress: host },
      };
      const res = Object.assign(new EventEmitter(), {
        asked,
        isForwarded: this.#phase !== 'local-reads' && this.#phase !== 'cutover',
        headersSent: true,
        writableFinished: true,
        statusCode: Number(got) || 200,
      });
      const exchange = { req, res } as unknown as Exchange;
      performance.now = () => 0;
      countResponse(sink, exchange);
      exchange.res.onReply?.(
        ['X-Consul-Index', '7', ...headers],
        body ?? (got === 'empty' ? '[]' : '[{"ID":1}]'),
      );
      performance.now = () => tookMs;
      res.emit('close');
      Reflect.deleteProperty(performance, 'now');
    }
  }

  pass(ms: number): void {
    this.nowMs += ms;
    this.#copy.refresh([]);
    for (const { counter } of this.gateways) counter.table.advance(this.nowMs, [this.#restartMs]);
  }

  /** Reports on the window, and begins the next one. */
  report(phase: Phase = 'shadow'): Report {
    this.pass(60_000);
    const fromMs = this.#restartMs;
    const window = { fromMs, toMs: null, restarts: [{ rule: null, atMs: fromMs, reason: '', by: '' }] };
    const parts = this.gateways.map(({ gateway, counter }) => ({
      gateway,
      subjects: counter.within(window),
    }));
    const base = baseIn(phase);
    const times = {
      startedAt: new Date(fromMs).toISOString(),
      finishedAt: new Date(this.nowMs).toISOString(),
    };
    const report = {
      ...base,
      health: healthOf(this.#state.store, {
        idOf: must(this.gateways[0]).counter.idOf,
        mayRead: () => this.mayName,
      }),
      run: { ...base.run, ...times, id: `run-${fromMs}`, durationMs: this.nowMs - fromMs },
      responses: this.gateways.flatMap(({ gateway, sent }) =>
        sent.take().map((row) => ({ ...row, gateway: gateway.name })),
      ),
      subjects: sumSubjects(parts, {
        isUnregistered: (name) => this.unregistered.has(name),
        mayName: () => this.mayName,
      }),
    };
    this.#restartMs = this.nowMs + 1;
    this.pass(1);
    return report;
  }
}
