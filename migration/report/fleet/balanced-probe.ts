import { z } from 'zod';
import { unrestricted } from '../../../compat/acl/access-control.ts';
import { ask, liveGateways, serve, type ReplyOf, type RequestOf } from '../../calls/calls.ts';
import { calls } from '../../calls/table.ts';
import { gatewayKey } from '../../consul/rules/gateway-keys.ts';
import type { PartContext } from '../../ports/parts.ts';
import type { KeyRouter } from '../../routing/key-router.ts';
import type { ScopeKey } from '../evidence/snapshot.ts';
import type { Shadow } from '../shadow/shadow.ts';

interface BalancedProbeParts {
  readonly keys: Pick<KeyRouter, 'probe' | 'otherServers'>;
  readonly shadow: Pick<Shadow, 'probedAcross' | 'asked'>;
}

type ProbeRequest = RequestOf<typeof calls.probeRequest>;
type ProbeReply = ReplyOf<typeof calls.probeRequest>;

const rounds = 4;
const entries = z.tuple([z.object({ Value: z.string(), ModifyIndex: z.number() })]);

/**
 * Acts as a client behind a load balancer, whose write and read no single gateway sees. With the servers eu-1, eu-2 and eu-3,
 * eu-1 writes its key below `_gw/probe/`, reads it at eu-2, and sends the index of that read to eu-3 with `?cas=`. Nobody else
 * writes the key, so the read must show the write, and the `?cas=` must succeed.
 */
export class BalancedProbe {
  readonly #context: PartContext;
  readonly #parts: BalancedProbeParts;

  constructor(context: PartContext, parts: BalancedProbeParts) {
    this.#context = context;
    this.#parts = parts;
    serve(context.gateway, calls.probeRequest, (request) => this.#serve(request));
  }

  /** Counts its results under `rule`. Rejects if a request failed, or if there are gateways that it cannot probe. */
  async run(rule: ScopeKey): Promise<void> {
    const { gateway } = this.#context;
    const servers = this.#parts.keys.otherServers();
    if (servers.length === 0) return this.#refuseNeighbours();
    try {
      for (let round = 0; round < rounds; round += 1) {
        const ring = [...servers, gateway.nodeName];
        const at = round % servers.length;
        await this.#round(rule, ring[at] as string, ring[at + 1] as string);
      }
    } finally {
      await this.#ask(gateway.nodeName, { method: 'DELETE' });
    }
  }

  /** Only the servers of a group promise a client its own writes at each other. */
  #refuseNeighbours(): void {
    const { gateway } = this.#context;
    const all = liveGateways(gateway);
    const own = all.find(({ nodeId }) => nodeId === gateway.nodeId);
    if (all.some((each) => each !== own && each.region === own?.region))
      throw new Error(
        'the gateways of its region are no group, so a client that a load balancer sends to each in turn can miss its own writes',
      );
  }

  async #round(rule: ScopeKey, reader: string, swapper: string): Promise<void> {
    const { gateway } = this.#context;
    const { shadow } = this.#parts;
    const value = `${gateway.clock.now()} ${gateway.random()}`;
    await this.#ask(gateway.nodeName, { method: 'PUT', value });
    const read = await this.#ask(reader, { method: 'GET' });
    const [entry] = read.status === 404 ? [] : entries.parse(JSON.parse(read.body));
    const isFresh = entry?.Value === btoa(value);
    shadow.probedAcross(rule, 'probeReads', !isFresh);
    if (!isFresh) return;
    const swapped = await this.#ask(swapper, { method: 'PUT', value: 'swapped', cas: entry.ModifyIndex });
    shadow.probedAcross(rule, 'probeCas', swapped.body.trim() !== 'true');
  }

  async #ask(nodeName: string, request: Omit<ProbeRequest, 'nodeId'>): Promise<ProbeReply> {
    const { gateway } = this.#context;
    const reply = await ask(gateway, nodeName, calls.probeRequest, { ...request, nodeId: gateway.nodeId });
    if (reply.status === 200 || reply.status === 404) return reply;
    throw new Error(`${nodeName} responded ${reply.status} to a ${request.method}: ${reply.body}`);
  }

  async #serve({ nodeId, method, value = '', cas }: ProbeRequest): Promise<ProbeReply> {
    const { keys, shadow } = this.#parts;
    const url = `/v1/kv/${gatewayKey.probe(nodeId)}${cas === undefined ? '' : `?cas=${cas}`}`;
    const token = this.#context.consul?.token ?? '';
    const request = { method, url, body: Buffer.from(value), caller: unrestricted, token };
    const asked = shadow.asked(request);
    if (asked === undefined) throw new Error('this gateway does not serve requests yet');
    const { status, body } = await keys.probe(asked);
    return { status, body: Buffer.from(body).toString().slice(0, 4096) };
  }
}
