import { EventEmitter } from 'node:events';
import { readFileSync } from 'node:fs';
import { callerWith } from '../compat/acl/access-control.ts';
import { allowsAll } from '../compat/acl/authorizer.ts';
import { countResponse } from '../compat/http/records/count-response.ts';
import type { Exchange } from '../compat/http/exchange.ts';
import { ResponseCounts, type ResponseSink } from '../compat/wire/response-counts.ts';
import { Redactor } from '../migration/report/rules/redactor.ts';
import { CopyFacts } from '../migration/report/subjects/copy-facts.ts';
import { FakePhases, ruleOf } from '../test/support/live-gateway.ts';
import { StateFixture } from '../test/support/state.ts';
import { SubjectCounter } from '../migration/report/subjects/subject-counter.ts';
import { startRealConsul } from '../test/support/real-consul.ts';
import { Clients, type Round } from './migration/clients.ts';
import { type MigratingGateway, startMigratingGateway, until } from './migration/migrating-gateway.ts';
import { mostGates } from '../test/support/skips.ts';

// `npm run build && node bench/counting.ts`: the CPU time of counting a response, as a share of all that a migrating gateway spends
// on a request. A gateway cannot turn counting off, so counting is measured here, without sockets. The gateway is a real one, and
// gets the cheapest requests: reads of a small key, without TLS or ACLs.

const requests = 200_000;
const roundMs = 5000;
const headers = Object.entries({
  Vary: 'Accept-Encoding',
  'X-Consul-Default-Acl-Policy': 'deny',
  'X-Consul-Index': '7',
  'X-Consul-Knownleader': 'true',
  'X-Consul-Lastcontact': '0',
  'X-Consul-Query-Backend': 'blocking-query',
  'Content-Type': 'application/json',
}).flat();
const body = 'x'.repeat(1000);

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
        const exchange = { req, res } as unknown as Exchange;
        countResponse(sink, exchange);
        exchange.res.onReply?.(headers, body);
        res.emit('close');
      }
  };
  run();
  const before = process.cpuUsage();
  run();
  const { user, system } = process.cpuUsage(before);
  return (user + system) / requests;
}

function countingMicros(clients: number): number {
  const sent = new ResponseCounts();
  const subjects = new SubjectCounter(
    { nodeName: 'gw', datacenter: 'dc1' },
    new Redactor('redacted', 'per-run', new Uint8Array(32)),
    () => 0,
    new CopyFacts(
      new StateFixture().store,
      new FakePhases(ruleOf('kv', '', 'shadow'), ruleOf('catalog', '', 'shadow')),
    ),
  );
  subjects.open(undefined);
  const sink: ResponseSink = {
    add: (each, asker) => {
      sent.add(each);
      if (asker !== undefined) subjects.add(each, asker);
    },
  };
  return microsOf(sink, clients) - microsOf(undefined, clients);
}

/** Linux counts in hundredths of a second. */
function cpuMicros(pid: number): number {
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ').at(-1)?.split(' ') ?? [];
  return (Number(fields[11]) + Number(fields[12])) * 10_000;
}

async function requestMicros({ url, pid }: MigratingGateway['gateway']): Promise<number> {
  const clients = await Clients.open({ host: '127.0.0.1', port: Number(new URL(url).port) }, 32);
  const round = (): Promise<Round> => clients.round(roundMs, (wire, n) => wire.get(`/v1/kv/app/${n % 100}`));
  await round();
  const before = cpuMicros(pid);
  const { tookMs } = await round();
  clients.close();
  return (cpuMicros(pid) - before) / tookMs.length;
}

const costs = [10, 10_000].map((tokens) => ({ tokens, micros: countingMicros(tokens) }));
// The servers of the harness do not keep this process alive.
const alive = setInterval(() => undefined, 1000);
const consul = await startRealConsul();
let migrating: MigratingGateway | undefined;
try {
  for (let n = 0; n < 100; n += 1)
    await (await fetch(`${consul.url}/v1/kv/app/${n}`, { method: 'PUT', body: 'x' })).text();
  migrating = await startMigratingGateway(consul.url);
  for (const steps of [[], ['mirror', 'dual', 'shadow'], ['local-reads'], ['cutover']] as const) {
    for (const phase of steps) {
      const order = { prefix: 'app/', phase, skip: mostGates, reason: 'a bench has no time' };
      const { client } = migrating;
      await until(phase, 120, async () =>
        /"result":\s*"done"/.test(
          (await client.put('/v1/grapevine/migration/step', JSON.stringify(order))).text,
        ),
      );
    }
    const whole = await requestMicros(migrating.gateway);
    const shares = costs.map(
      ({ tokens, micros }) =>
        `${((100 * micros) / whole).toFixed(1)} % (${micros.toFixed(2)} µs) with ${tokens} tokens`,
    );
    console.log(
      `${steps.at(-1) ?? 'passthrough'}: of ${whole.toFixed(1)} µs for a request, counting takes ${shares.join(', ')}`,
    );
  }
} finally {
  await migrating?.stop();
  await consul.stop();
  clearInterval(alive);
}
