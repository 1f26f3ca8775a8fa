import type { z } from 'zod';
import { errorText } from '../../src/kernel/error-text.ts';
import type { GatewayMember, GatewayPort } from '../ports/gateway-port.ts';
import { callLong, serveLong } from './long-call.ts';

// Calls between the migrations of gateways. Each call is declared once, in table.ts, with its topic, the schemas of its
// request and reply, and its time limit. `serve` validates every request and `ask` every reply, so no handler and no caller
// sees an unchecked message. A gateway may be down, or of the last release and lack a new call: each caller decides what a missing reply means.

export interface Call<Request extends z.ZodType = z.ZodType, Reply extends z.ZodType = z.ZodType> {
  /** The name on the wire. */
  readonly topic: string;
  readonly request: Request;
  readonly reply: Reply;
  /** How long the caller waits for the reply. */
  limitMs(request: z.input<Request>, gateway: CallingGateway): number;
  /** The call may take minutes, and fails early if the called gateway stops or restarts (long-call.ts). */
  readonly isLong?: true;
}

export type RequestOf<C extends Call> = z.output<C['request']>;
export type ReplyOf<C extends Call> = z.output<C['reply']>;

/** The reply of one gateway, or the reason why there is none. */
export type Answer<Reply> = { readonly member: GatewayMember } & (
  | { readonly ok: true; readonly reply: Reply }
  | { readonly ok: false; readonly why: string }
);

export type CallingGateway = Pick<
  GatewayPort,
  'call' | 'clock' | 'gateways' | 'groupWaits' | 'nodeId' | 'random'
>;
export type ServingGateway = Pick<GatewayPort, 'serve' | 'clock' | 'random'>;

/**
 * Handles a call at this gateway. An error that the handler throws reaches the caller with its message. `from` is the caller's node
 * id, which a long call lacks.
 */
export function serve<Request extends z.ZodType, Reply extends z.ZodType>(
  gateway: ServingGateway,
  call: Call<Request, Reply>,
  handler: (request: z.output<Request>, from?: string) => z.input<Reply> | Promise<z.input<Reply>>,
): void {
  const checked = async (body: unknown, from?: string): Promise<unknown> =>
    handler(call.request.parse(body), from);
  if (call.isLong) serveLong(gateway, call.topic, checked);
  else gateway.serve(call.topic, checked);
}

/** Calls one gateway, which may be this one. Rejects if the call fails, times out, or the reply is malformed. */
export async function ask<Request extends z.ZodType, Reply extends z.ZodType>(
  gateway: CallingGateway,
  nodeName: string,
  call: Call<Request, Reply>,
  request: z.input<Request>,
): Promise<z.output<Reply>> {
  const limitMs = call.limitMs(request, gateway);
  const reply = call.isLong
    ? await callLong(gateway, nodeName, call.topic, request, limitMs)
    : await gateway.call(nodeName, call.topic, request, limitMs);
  return call.reply.parse(reply);
}

/** As `ask`, at any gateway of another datacenter. Only topics that begin with `wan-` are served there. */
export async function askOtherDatacenter<Request extends z.ZodType, Reply extends z.ZodType>(
  gateway: CallingGateway & Pick<GatewayPort, 'wan'>,
  datacenter: string,
  call: Call<Request, Reply>,
  request: z.input<Request>,
): Promise<z.output<Reply>> {
  return call.reply.parse(
    await gateway.wan?.call(datacenter, call.topic, request, call.limitMs(request, gateway)),
  );
}

/**
 * Calls several gateways at once, and returns a response for each, in their order. Never rejects. A failed gateway is not called,
 * because every status and report would then wait for the time limit.
 */
export function askAll<Request extends z.ZodType, Reply extends z.ZodType>(
  gateway: CallingGateway,
  members: readonly GatewayMember[],
  call: Call<Request, Reply>,
  request: z.input<Request>,
): Promise<readonly Answer<z.output<Reply>>[]> {
  return Promise.all(
    members.map(async (member): Promise<Answer<z.output<Reply>>> => {
      if (!member.alive) return { member, ok: false, why: `${member.nodeName} has failed` };
      try {
        return { member, ok: true, reply: await ask(gateway, member.nodeName, call, request) };
      } catch (error) {
        return { member, ok: false, why: errorText(error) };
      }
    }),
  );
}

/** The replies among these answers, by node name. */
export function repliesOf<Reply>(answers: readonly Answer<Reply>[]): ReadonlyMap<string, Reply> {
  return new Map(answers.flatMap((each) => (each.ok ? [[each.member.nodeName, each.reply] as const] : [])));
}

/** The gateways among these answers that did not reply, with the reason. */
export function failuresOf(
  answers: readonly Answer<unknown>[],
): readonly { readonly nodeName: string; readonly why: string }[] {
  return answers.flatMap((each) => (each.ok ? [] : [{ nodeName: each.member.nodeName, why: each.why }]));
}

/** All live gateways, including this one. */
export function liveGateways(gateway: Pick<GatewayPort, 'gateways'>): readonly GatewayMember[] {
  return gateway.gateways().filter(({ alive }) => alive);
}

export function otherLiveGateways(
  gateway: Pick<GatewayPort, 'gateways' | 'groupWaits' | 'nodeId'>,
): readonly GatewayMember[] {
  return liveGateways(gateway).filter(({ nodeId }) => nodeId !== gateway.nodeId);
}
