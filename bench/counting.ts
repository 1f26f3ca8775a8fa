import { EventEmitter } from 'node:events';
import { callerWith } from '../compat/acl/access-control.ts';
import { allowsAll } from '../compat/acl/authorizer.ts';
import { countResponse } from '../compat/http/count-response.ts';
import type { Exchange } from '../compat/http/exchange.ts';
import { ResponseCounts, type ResponseSink } from '../compat/wire/response-counts.ts';
import { Redactor } from '../migration/report/rules/redactor.ts';
import { SubjectCounter } from '../migration/report/subjects/subject-counter.ts';

// The CPU time that counting adds to a response during a migration, without sockets.

const requests = 200_000;

function microsOf(sink: ResponseSink | undefined, clients: number): number {
  const all = Array.from({ length: clients }, (_, n) => ({
    req: {
      method: 'GET',
      url: n % 2 === 0 ? '/v1/kv/app' : `/v1/health/service/s${n % 999}`,
      headers: {},
      socket: { remoteAddress: `host-${n % 5000}` },
    },
    asked: { token: `secret-${n}`, caller: callerWith(allowsAll, `accessor-${n}`) },
  }));
  const run = (): void => {
    for (let round = 0; round < requests / clients; round += 1)
      for (const { req, asked } of all) {
        const res = Object.assign(new EventEmitter(), {
          asked,
          headersSent: true,
          writableFinished: true,
          statusCode: 200,
        });
        countResponse(sink, { req, res } as unknown as Exchange);
        res.emit('close');
      }
  };
  run();
  const before = process.cpuUsage();
  run();
  const { user, system } = process.cpuUsage(before);
  return (user + system) / requests;
}

for (const clients of [10, 10_000]) {
  const sent = new ResponseCounts();
  const subjects = new SubjectCounter(
    { nodeName: 'gw', datacenter: 'dc1' },
    new Redactor('redacted', 'per-run', new Uint8Array(32)),
    0,
  );
  subjects.open(undefined);
  const sink: ResponseSink = {
    add: (each, asker) => {
      sent.add(each);
      if (asker !== undefined) subjects.add(each, asker);
    },
  };
  const [off, byKind, bySubject] = [undefined, sent, sink].map((each) => microsOf(each, clients).toFixed(2));
  console.log(
    `${clients} tokens, µs for a response: ${off} without counting, ${byKind} by kind, ${bySubject} by subject too`,
  );
}
