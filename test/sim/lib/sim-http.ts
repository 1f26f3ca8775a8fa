import { ClientCounts } from '../../../compat/incident/clients/client-counts.ts';
import { noAccessControl } from '../../../compat/acl/access-control.ts';
import { freshnessCheck, type FreshnessPort } from '../../../compat/fleet/before-read.ts';
import { writerView } from '../../../compat/fleet/fleet-views.ts';
import type { DispatcherOptions } from '../../../compat/http/dispatcher-options.ts';
import { Dispatcher } from '../../../compat/http/dispatcher.ts';
import { serveInProcess, type InProcessRequest } from '../../../compat/http/in-process.ts';
import type { RouteContext } from '../../../compat/routes/context.ts';
import { routeTable } from '../../../compat/routes/table.ts';
import type { Method } from '../../../compat/wire/http.ts';
import { liveQueriesOf } from '../../support/live-queries.ts';
import type { Life } from './virtual-time.ts';

export interface HttpAnswer {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly text: string;
}

export type SimHttp = (
  method: Method,
  url: string,
  body?: string,
  more?: Pick<InProcessRequest, 'signal' | 'headers'>,
) => Promise<HttpAnswer>;

/** The real dispatcher, in one run of a gateway's process. */
export function simHttp(
  { gateway, rng }: Life,
  options: Pick<DispatcherOptions, 'context' | 'onDefect'> & Partial<DispatcherOptions>,
): SimHttp {
  const { loop, port, machine } = gateway.process;
  const live = liveQueriesOf(options.context.view, {
    untilWhole: (scopes) => port.unfinished.untilChanged(scopes),
  });
  loop.onCommit((touched) => live.touch(touched));
  const dispatcher = new Dispatcher({
    routes: routeTable,
    live,
    access: noAccessControl,
    propose: (command, done) => port.propose(command, done),
    highestIndex: () => machine.replica.highestIndex,
    hasPeers: () => true,
    isCommonIndex: (...asked) => port.isCommonIndex(...asked),
    random: () => rng.float(),
    responseHeaders: {},
    blockEndpoints: [],
    mayWrite: () => true,
    ...options,
  });
  return async (method, url, text = '', more) => {
    const request = { method, url, body: Buffer.from(text), ...more };
    const { body, ...head } = await serveInProcess((req, res) => dispatcher.handle(req, res), request);
    return { ...head, text: body.toString() };
  };
}

/** What the routes of replicated data use. Of an agent, a simulated gateway has only what tells the regions of nodes. */
export function contextOf(
  { gateway, rng }: Life,
  copyOfConsul: FreshnessPort['copyOfConsul'] = () => undefined,
): RouteContext {
  const { port, machine } = gateway.process;
  const fleet = {
    members: () => machine.swim.members(),
    writer: (ref: number) => writerView(machine, ref),
  };
  const context: Partial<RouteContext> = {
    agent: { fleet } as never,
    view: gateway.store,
    clientCounts: new ClientCounts(() => gateway.now.monoMs),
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
    freshness: freshnessCheck({
      freshness: (scope) => port.freshness(scope),
      confirm: (scope) => port.confirm(scope),
      catchUp: (scopes) => port.catchUp(scopes),
      isOwnedIn: (region, scope) => port.isOwnedIn(region, scope),
      locks: port.locks,
      unfinished: port.unfinished,
      copyOfConsul,
    }),
    fleetMs: port.clock.fleetMs,
    monoMs: port.clock.monoMs,
    newId: () => `${rng.hex(8)}-${rng.hex(4)}-4${rng.hex(3)}-8${rng.hex(3)}-${rng.hex(12)}`,
  };
  return context as RouteContext;
}
