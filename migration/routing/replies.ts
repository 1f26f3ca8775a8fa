import type { ProxiedReply } from '../../compat/http/interceptor.ts';
import { failure, type Answer, type AnswerSteps, type Reply } from '../../compat/wire/http.ts';
import { abandon, take, type Taken } from '../../compat/wire/take-answer.ts';
import { must } from '../../src/kernel/assert.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import { ownReply } from '../../compat/proxy/replies.ts';
import { serveLocally, scopesToCheck, type RoutedRequest } from '../../compat/routes/serve-locally.ts';
import { freshnessHeaders } from '../../compat/wire/freshness.ts';
import { wholeBody } from '../../compat/proxy/bodies.ts';

/** Refuses a request that Consul would serve, at a gateway that has no `migration.source`. `what`: names the request. */
export function noSource(what: string): Reply {
  return failure(
    500,
    `No cluster leader: ${what} is served by Consul in this phase of the migration, and this gateway has no migration.source`,
  );
}

/** Consul's response as one of this gateway's own, without the headers that this gateway sends itself. */
export async function replyOf(passed: ProxiedReply): Promise<Reply> {
  const headers: Record<string, string> = {};
  let contentType: string | undefined;
  for (let at = 0; at + 1 < passed.headers.length; at += 2) {
    const name = passed.headers[at] as string;
    const value = passed.headers[at + 1] as string;
    const lower = name.toLowerCase();
    if (lower === 'content-type') contentType = value;
    else if (!ownHeaders.has(lower)) headers[name] = value;
  }
  const body = passed.body instanceof Uint8Array ? passed.body : await wholeBody(passed.body, Infinity);
  const { status, isOwn } = passed;
  return { kind: 'reply', status, body, contentType, headers, ...(isOwn !== true && { isForwarded: true }) };
}

const ownHeaders: ReadonlySet<string> = new Set(['content-length', 'date', 'vary']);

/** Refuses a list that fits neither into memory nor onto the disk. */
export function noRoom(why: string): Reply {
  return failure(500, `this gateway cannot keep the list while it is sent: ${why}`);
}

/** What this gateway's own route responds now, after the freshness check, in place of Consul. It never blocks. */
export async function ownReplyOf(asked: RoutedRequest, gateway: GatewayPort): Promise<ProxiedReply> {
  const early = asked.request.method === 'GET' ? undefined : serveLocally(asked);
  const scopes = early?.kind === 'write' ? (early.scopes ?? []) : scopesToCheck(asked);
  const fresh = await asked.context.freshness.beforeRead(scopes, asked.options);
  if (fresh.kind === 'not-fresh') return ownReply(failure(500, fresh.text));
  const result = early ?? serveLocally(asked, fresh);
  if (result.kind === 'reply') return ownReply(result);
  if (result.kind === 'deferred') return ownReply(await result.reply);
  if (result.kind === 'write') {
    const begun = result.evaluate?.(fresh) ?? result.reply(await gateway.propose(result.command));
    return ownReply(await finished(begun, gateway));
  }
  if (result.kind !== 'read') return ownReply(failure(500, `unexpected result ${result.kind}`));
  const { index = 0, ...reply } = await finished(result.evaluate(gateway.view, new Set()), gateway);
  const consul = { 'X-Consul-Index': index > 0 ? String(index) : '1', ...freshnessHeaders(fresh) };
  return ownReply({ ...reply, headers: { ...reply.headers, ...consul } });
}

const chunkBytes = 64 * 1024;

async function finished(
  begun: Reply | Answer | AnswerSteps,
  { keepBody }: GatewayPort,
): Promise<Reply & Partial<Answer>> {
  if ('body' in begun) return { ...begun, kind: 'reply' };
  let head: Taken['head'];
  async function* chunks(steps: AnswerSteps): AsyncGenerator<Uint8Array> {
    while (head === undefined) {
      const taken = await scheduler.run('making a long response', take(steps, chunkBytes));
      head = taken.head;
      for (const { text } of taken.pieces) yield text;
    }
  }
  try {
    const kept = await keepBody(scheduler.paced(chunks(begun)));
    return kept.ok ? { ...must(head), ...kept.value, kind: 'reply' } : noRoom(kept.error);
  } finally {
    abandon(begun);
  }
}
