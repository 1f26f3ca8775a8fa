// User events during a migration.
//
// Promise: every gateway and light agent has its own list of events in every phase, so a step neither repeats nor stalls one.
//
// Mechanism: an event that is fired through a gateway goes to Consul, and then under Consul's id to all gateways. For those that are
// fired directly at Consul, each gateway watches the list of a Consul server. That list lacks the events whose filters exclude the server.

import { z } from 'zod';
import type { EventLog } from '../../compat/events/event-log.ts';
import { SeenEvents } from '../../compat/events/seen-events.ts';
import type { UserEvent } from '../../compat/events/user-event.ts';
import { inTime } from '../../src/kernel/clock.ts';
import { Task } from '../../src/kernel/task.ts';
import type { NoAnswer, SourceAnswer } from '../consul/proxy/source-proxy.ts';
import { isOver } from '../ports/is-over.ts';
import type { ConsulContext } from '../ports/parts.ts';
import { describeAnswer } from '../reverse/catalog/source-entries.ts';
import { missingEventPermissions } from '../reverse/permissions.ts';

const path = '/v1/event/list';
const waitSeconds = 30;
const retryMs = 2000;
/** How often a missing permission is asked for again. */
const deniedMs = 10_000;
/** The pause between two lists, which bounds the load of a storm of events. */
const pauseMs = 50;
/** `consul exec` fires this event, which no agent lists. */
const remoteExec = '_rexec';

const eventForm = z
  .object({
    ID: z.guid(),
    Name: z.string(),
    Payload: z.string().nullable(),
    NodeFilter: z.string(),
    ServiceFilter: z.string(),
    TagFilter: z.string(),
    Version: z.int(),
    LTime: z.int(),
  })
  .transform((event): UserEvent => ({
    id: event.ID,
    name: event.Name,
    payload: Buffer.from(event.Payload ?? '', 'base64'),
    nodeFilter: event.NodeFilter,
    serviceFilter: event.ServiceFilter,
    tagFilter: event.TagFilter,
    version: event.Version,
    lTime: event.LTime,
    isFromConsul: true,
  }));
const selfForm = z.object({ Stats: z.object({ serf_lan: z.object({ event_time: z.string() }) }) });

export class ConsulEvents {
  /** The migration token may not read events. Clients then get the list of Consul's server, or they would miss events. */
  isDenied = false;
  readonly task: Task;
  readonly #context: ConsulContext;
  readonly #log: EventLog;
  readonly #seen = new SeenEvents();
  /** Undefined: it is not known yet which events are old. */
  #index: string | undefined;

  constructor(context: ConsulContext, log: EventLog) {
    const { gateway } = context;
    this.#context = context;
    this.#log = log;
    this.task = new Task(gateway.clock, {
      round: (stopped) => this.#round(stopped),
      retryMs: () => (this.isDenied ? deniedMs : retryMs),
      onProblem: (why) => {
        if (!isOver(context.phases))
          gateway.log.warn({ why }, "Consul's events cannot be delivered to the hosts");
      },
    });
  }

  /** Delivers an event that Consul has accepted from a client of this gateway. `response`: Consul's. */
  fired(response: string): void {
    const event = eventForm.parse(JSON.parse(response));
    if (!this.isDenied && event.name !== remoteExec) this.#log.fire(event);
    this.#seen.add(event.id);
  }

  async #round(signal: AbortSignal): Promise<number> {
    const { consul, phases, copier } = this.#context;
    if (isOver(phases)) return Infinity;
    if (this.#index === undefined) await this.#learnTime(signal);
    await this.#checkPermission(signal);
    this.#index ??= await this.#skipOldEvents(signal);
    // The watch stands for those of clients, and takes no connection from replication.
    const answer = await consul.forClient.ask({
      method: 'GET',
      path: `${path}?index=${this.#index}&wait=${waitSeconds}s`,
      blocksMs: waitSeconds * 1000,
      signal,
    });
    if (!isOk(answer)) throw new Error(describeAnswer(answer));
    this.#index = answer.header('x-consul-index') ?? '1';
    for (const event of this.#newEvents(answer)) {
      // The copier also tells the gateways that do not reach Consul.
      if (copier.isThisGateway) this.#log.fire(event);
      else this.#log.receive(event);
    }
    return pauseMs;
  }

  /** Consul's list may be empty or filtered, so only its agent tells the time of the next event. Without a response, the list must do. */
  async #learnTime(signal: AbortSignal): Promise<void> {
    const answer = await this.#context.consul.forClient.ask({
      method: 'GET',
      path: '/v1/agent/self',
      signal,
    });
    const self = isOk(answer) ? selfForm.safeParse(JSON.parse(answer.body.toString())).data : undefined;
    this.#log.witness(Number(self?.Stats.serf_lan.event_time) - 1);
  }

  async #checkPermission(signal: AbortSignal): Promise<void> {
    const { consul, phases } = this.#context;
    const missing =
      phases.source?.acl === 'off' ? [] : await missingEventPermissions(consul.forClient.with({ signal }));
    if (missing === undefined)
      throw new Error('Consul does not tell whether the migration token may read events');
    this.isDenied = missing.length > 0;
    if (!this.isDenied) return;
    this.#index = undefined;
    throw new Error(
      `hosts get the list of Consul's server, without the events for their name or services: add ${missing.join()} to the policy of the migration token`,
    );
  }

  /** Asks all servers, since one that has restarted lacks old events that the others still list. Returns the index to go on with. */
  async #skipOldEvents(signal: AbortSignal): Promise<string> {
    const { consul, settings, gateway } = this.#context;
    const lists = settings.source.addresses.map(async (_, at) => {
      const answer = await consul.forClient.ask({ method: 'GET', path, at, signal });
      if (!isOk(answer)) throw new Error(describeAnswer(answer));
      for (const { lTime } of this.#newEvents(answer)) this.#log.witness(lTime);
    });
    await inTime(gateway.clock, retryMs, Promise.allSettled(lists));
    await Promise.any(lists).catch(() => Promise.all(lists));
    return '0';
  }

  #newEvents({ body }: SourceAnswer): readonly UserEvent[] {
    return z
      .array(eventForm)
      .parse(JSON.parse(body.toString()))
      .filter(({ id }) => this.#seen.add(id));
  }
}

function isOk(answer: SourceAnswer | NoAnswer): answer is SourceAnswer & { readonly status: 200 } {
  return answer.kind === 'answer' && answer.status === 200;
}
