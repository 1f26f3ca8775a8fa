import { Readable } from 'node:stream';
import { promisify } from 'node:util';
import { gunzip } from 'node:zlib';
import type { ProxiedReply } from '../../compat/http/interceptor.ts';
import type { ApiRequest } from '../../compat/wire/http.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import { ownNodeName } from '../consul/rules/gateway-nodes.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import { compareAnswers } from '../report/shadow/answers/compare-answers.ts';
import { normalizeAnswer } from '../report/shadow/answers/normalize.ts';
import { asQuestion, readKindOf } from '../report/shadow/answers/question.ts';
import { headerOf } from '../../compat/proxy/replies.ts';

const unpackedBytesMax = 8 * 1024 * 1024;

/**
 * This gateway's response to a read, if it says the same as Consul's. Undefined: it differs, or the two cannot be compared.
 *
 * Consul's index is far below the gateway's, so a client that gets Consul's response sees its index fall. Putting the gateway's
 * index on a different response would be worse: the copy may never have that state, and a blocking query would then miss its end.
 */
export async function ownIfSame(
  gateway: GatewayPort,
  request: ApiRequest,
  ofConsul: ProxiedReply,
  readOwn: () => Promise<ProxiedReply>,
): Promise<ProxiedReply | undefined> {
  const kind = readKindOf(request, gateway.datacenter);
  const question = kind && asQuestion(request, kind);
  if (question === undefined) return undefined;
  const gatewayNodes = { has: (name: string) => ownNodeName(name, gateway) !== undefined };
  const normalized = async (reply: ProxiedReply) => {
    const body = await plainBody(reply);
    if (body === undefined) return undefined;
    const answer = {
      status: reply.status,
      index: Number(headerOf(reply.headers, 'x-consul-index') ?? 0),
      body,
      contentType: undefined,
    };
    return scheduler.run('comparing a response', normalizeAnswer(question, answer, { gatewayNodes }));
  };
  const theirs = await normalized(ofConsul);
  if (theirs === undefined) return undefined;
  const own = await readOwn();
  if (own.body instanceof Readable) own.body.destroy();
  const ours = await normalized(own);
  const found = ours && (await scheduler.run('comparing a response', compareAnswers(theirs, ours, theirs)));
  return found?.kind === 'matched' || found?.kind === 'ignored' ? own : undefined;
}

/** Undefined: the body is too long. */
async function plainBody(reply: ProxiedReply): Promise<Uint8Array | undefined> {
  if (!(reply.body instanceof Uint8Array)) return undefined;
  if (headerOf(reply.headers, 'content-encoding') !== 'gzip') return reply.body;
  return promisify(gunzip)(reply.body, { maxOutputLength: unpackedBytesMax }).catch(() => undefined);
}
