import { Readable } from 'node:stream';
import { promisify } from 'node:util';
import { gunzip } from 'node:zlib';
import type { ProxiedReply } from '../../compat/http/interceptor.ts';
import type { JsonObject } from '../../compat/wire/go-json.ts';
import type { ApiRequest } from '../../compat/wire/http.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import { ownNodeName } from '../consul/rules/gateway-nodes.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import { compareAnswers } from '../report/shadow/answers/compare-answers.ts';
import { normalizeAnswer, type NormalizeContext } from '../report/shadow/answers/normalize.ts';
import { asQuestion, readKindOf } from '../report/shadow/answers/question.ts';
import { headerOf } from '../../compat/proxy/replies.ts';

const unpackedBytesMax = 8 * 1024 * 1024;

/**
 * This gateway's response to a read, if it says the same as Consul's. Undefined: it differs, or the two cannot be compared.
 *
 * Consul's index is far below the gateway's, so a client that gets Consul's response sees its index fall. Putting the gateway's
 * index on a different response would be worse: the copy may never have that state, and a blocking query would then miss its end.
 *
 * The outputs of checks are not compared. `readOwn` gets the checks of Consul's response, and returns undefined if it lacks an output.
 */
export async function ownIfSame(
  gateway: GatewayPort,
  request: ApiRequest,
  ofConsul: ProxiedReply,
  readOwn: (checks: readonly JsonObject[]) => Promise<ProxiedReply | undefined>,
): Promise<ProxiedReply | undefined> {
  const kind = readKindOf(request, gateway.datacenter);
  const question = kind && asQuestion(request, kind);
  if (question === undefined) return undefined;
  const gatewayNodes = { has: (name: string) => ownNodeName(name, gateway) !== undefined };
  const normalized = async (reply: ProxiedReply, context: NormalizeContext) => {
    const body = await plainBody(reply);
    if (body === undefined) return undefined;
    const answer = {
      status: reply.status,
      index: Number(headerOf(reply.headers, 'x-consul-index') ?? 0),
      body,
      contentType: undefined,
    };
    return scheduler.run('comparing a response', normalizeAnswer(question, answer, context));
  };
  const checks: JsonObject[] = [];
  const theirs = await normalized(ofConsul, { gatewayNodes, onCheck: (check) => checks.push(check) });
  const own = theirs && (await readOwn(checks));
  if (theirs === undefined || own === undefined) return undefined;
  if (own.body instanceof Readable) own.body.destroy();
  const ours = await normalized(own, { gatewayNodes });
  const found = ours && (await scheduler.run('comparing a response', compareAnswers(theirs, ours, theirs)));
  return found?.kind === 'matched' || found?.kind === 'ignored' ? own : undefined;
}

/** Undefined: the body is too long. */
async function plainBody(reply: ProxiedReply): Promise<Uint8Array | undefined> {
  if (!(reply.body instanceof Uint8Array)) return undefined;
  if (headerOf(reply.headers, 'content-encoding') !== 'gzip') return reply.body;
  return promisify(gunzip)(reply.body, { maxOutputLength: unpackedBytesMax }).catch(() => undefined);
}
