import { EventEmitter } from 'node:events';
import { callerWith } from '../../../../compat/acl/access-control.ts';
import { allowsAll } from '../../../../compat/acl/authorizer.ts';
import { askerOfQuestion } from '../../../../compat/dns/count-answer.ts';
import { countResponse } from '../../../../compat/http/count-response.ts';
import type { Exchange } from '../../../../compat/http/exchange.ts';
import { ResponseCounts, type ResponseSink } from '../../../../compat/wire/response-counts.ts';
import { buildReport } from '../../../../migration/report/build.ts';
import type { Report } from '../../../../migration/report/model.ts';
import { Redactor } from '../../../../migration/report/rules/redactor.ts';
import { SubjectCounter } from '../../../../migration/report/subjects/subject-counter.ts';
import { sumSubjects } from '../../../../migration/report/subjects/sum-subjects.ts';
import { must } from '../../../../src/kernel/assert.ts';
import type { Phase } from '../../../../src/state/migration/phases.ts';
import { endMs, facts, syntheticEvidence } from '../synthetic.ts';

export interface Sent {
  readonly host: string;
  readonly token: string;
  /** With its method unless that is GET, or a DNS name. */
  readonly path: string;
  /** A status, `empty`, or a DNS code. */
  readonly got: string;
  readonly body?: string | Uint8Array;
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
  readonly gateways = evidence.parts.map(({ gateway }) => {
    const counter = new SubjectCounter(
      { nodeName: gateway.name, datacenter: 'dc1' },
      new Redactor('redacted', 'per-fleet', new Uint8Array(32)),
      () => this.nowMs,
    );
    counter.open(undefined);
    const sent = new ResponseCounts();
    const sink: ResponseSink = {
      add: (each, asker) => {
        sent.add(each);
        counter.add(each, must(asker));
      },
    };
    return { gateway, counter, sent, sink };
  });
  #restartMs = endMs;
  #turn = 0;

  send({ host, token, path, got, body, gateway }: Sent, times = 1): void {
    const [url = '', method = 'GET'] = path.split(' ').toReversed();
    const asked = { token: `secret-${token}`, caller: callerWith(allowsAll, token) };
    const shares = gateway === undefined ? [0, 1, 2].map((at) => Math.floor((times + at) / 3)) : [times];
    for (const count of shares.filter((each) => each > 0)) {
      const own = must(this.gateways[gateway ?? this.#turn++ % 3]).sink;
      const sink: ResponseSink = { add: (each, asker) => own.add({ ...each, count }, asker) };
      if (!url.startsWith('/')) {
        sink.add(
          { kind: 'dns', outcome: got, by: 'gateway', fromMs: 0, count: 1 },
          askerOfQuestion(url, host, ['consul.']),
        );
        continue;
      }
      const req = { url, method, headers: {}, socket: { remoteAddress: host } };
      const res = Object.assign(new EventEmitter(), {
        asked,
        headersSent: true,
        writableFinished: true,
        statusCode: Number(got) || 200,
      });
      const exchange = { req, res } as unknown as Exchange;
      countResponse(sink, exchange);
      exchange.res.onBody?.(body ?? (got === 'empty' ? '[]' : '[{"ID":1}]'));
      res.emit('close');
    }
  }

  pass(ms: number): void {
    this.nowMs += ms;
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
      run: { ...base.run, ...times, id: `run-${fromMs}`, durationMs: this.nowMs - fromMs },
      responses: this.gateways.flatMap(({ gateway, sent }) =>
        sent.take().map((row) => ({ ...row, gateway: gateway.name })),
      ),
      subjects: sumSubjects(parts, {
        isUnregistered: (name) => this.unregistered.has(name),
        mayName: () => true,
      }),
    };
    this.#restartMs = this.nowMs + 1;
    this.pass(1);
    return report;
  }
}
