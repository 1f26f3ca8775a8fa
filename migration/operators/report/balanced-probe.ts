import { z } from 'zod';
import { unrestricted } from '../../../compat/acl/access-control.ts';
import {
  ask,
  askAll,
  liveGateways,
  repliesOf,
  serve,
  type ReplyOf,
  type RequestOf,
} from '../../calls/calls.ts';
import { calls } from '../../calls/table.ts';
import { gatewayKey } from '../../consul/rules/gateway-keys.ts';
import type { PartContext } from '../../ports/parts.ts';
import type { KeyRouter } from '../../routing/key-router.ts';
import type { ScopeKey } from '../../report/evidence/snapshot.ts';
import type { Shadow } from '../../report/shadow/shadow.ts';
import type { UsageRow } from '../../../compat/incident/clients/usage.ts';

interface BalancedProbeParts {
  readonly keys: Pick<KeyRouter, 'probe' | 'otherServers'>;
  readonly shadow: Pick<Shadow, 'probedAcross' | 'asked'>;
}

type ProbeRequest = RequestOf<typeof calls.probeRequest>;
type ProbeReply = ReplyOf<typeof calls.probeRequest>;

const roundsMin = 4;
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

  /** Counts its results under `rule`. Rejects if a request failed. */
  async run(rule: ScopeKey): Promise<void> {
    const { gateway } = this.#context;
    const group = this.#parts.keys.otherServers();
    const servers = [...group, ...(await this.#neighbours(rule, group))];
    if (servers.length === 0) return;
    try {
      for (let round = 0; round < Math.max(roundsMin, servers.length); round += 1) {
        const ring = [...servers, gateway.nodeName];
        const at = round % servers.length;
        await this.#round(rule, ring[at] as string, ring[at + 1] as string);
      }
    } finally {
      await this.#ask(gateway.nodeName, { method: 'DELETE' });
    }
  }

  /**
   * The gateways of this region, outside this server's group, that serve a client who writes the rule's keys at this gateway.
   * Such gateways refuse each other's indexes, which harms nobody as long as each client stays with one gateway.
   */
  async #neighbours(rule: ScopeKey, group: readonly string[]): Promise<readonly string[]> {
    const { gateway } = this.#context;
    const all = liveGateways(gateway);
    const region = all.find(({ nodeId }) => nodeId === gateway.nodeId)?.region;
    const asked = all.filter((each) => each.region === region && !group.includes(each.nodeName));
    if (asked.length < 2) return [];
    const usage = repliesOf(await askAll(gateway, asked, calls.usage, null));
    const idOf = ({ accessor, address, prefix }: UsageRow): string => `${accessor} ${address} ${prefix}`;
    const writers = new Set(
      usage
        .get(gateway.nodeName)
        ?.rows.filter(({ uses }) => uses.writes > 0)
        .filter(({ prefix }) => prefix.startsWith(rule.prefix) || rule.prefix.startsWith(prefix))
        .map(idOf),
    );
    // A `?consistent` read is served by Consul, so it is right at any gateway.
    const isShared = (row: UsageRow): boolean =>
      writers.has(idOf(row)) && row.uses.writes + row.uses.reads > row.uses.consistent;
    return [...usage]
      .filter(([name, { rows }]) => name !== gateway.nodeName && rows.some(isShared))
      .map(([name]) => name);
  }

  async #round(rule: ScopeKey, reader: string, swapper: string): Promise<void> {
    const { gateway } = this.#context;
    const { shadow } = this.#parts;
    const value = `${gateway.clock.fleetMs()} ${gateway.random()}`;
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
