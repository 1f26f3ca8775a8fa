import { unescape } from 'node:querystring';
import type { PartContext } from '../../ports/parts.ts';
import { ResponseCounts, type ResponseSink } from '../../../compat/wire/response-counts.ts';
import { isMiss } from '../subjects/outcomes.ts';
import type { ShadowParts } from './shadow-parts.ts';

const readKinds: ReadonlySet<string> = new Set(['kv-read', 'catalog-read', 'dns']);

/** Counts every response to a client, whether or not its request is compared. */
export class ClientResponses {
  /** The counts that have not been added to the evidence yet. */
  readonly sent = new ResponseCounts();
  readonly sink: ResponseSink;
  /** When a client last looked up the service `consul` by DNS, on the monotonic clock. */
  resolvedConsulMs = -Infinity;
  readonly #context: PartContext;
  readonly #parts: ShadowParts;

  constructor(context: PartContext, parts: ShadowParts) {
    this.#context = context;
    this.#parts = parts;
    this.sink = {
      add: (each, asker) => this.#add(each, asker),
      readForDns: (each, asker) => parts.subjects.readForDns(each, asker),
      lookedUp: (what, name) => parts.dnsReads.lookedUp(what, name),
    };
  }

  #add(each: Added[0], asker: Added[1]): void {
    const { gateway } = this.#context;
    const { subjects, ruleOf, intake, staleReads } = this.#parts;
    // Once its token is resolved, only Consul's ACLs deny a request. But a request to the agent names another node than at Consul.
    const isDenied =
      each.outcome === '403' && each.by === 'gateway' && asker?.caller !== undefined && each.kind !== 'agent';
    this.sent.add(isDenied ? { ...each, by: 'acls' } : each);
    const isLocal = (asker?.datacenter ?? gateway.datacenter) === gateway.datacenter;
    if (each.kind === 'dns' && asker?.service === 'consul' && isLocal)
      this.resolvedConsulMs = gateway.clock.monoMs();
    if (asker === undefined) return;
    subjects.add(each, asker);
    if (
      !isLocal ||
      each.by !== 'gateway' ||
      !readKinds.has(each.kind) ||
      !(each.outcome === 'ok' || isMiss(each.outcome))
    )
      return;
    const rule = ruleOf(asker.key && unescape(asker.key));
    const weight = rule?.phase === 'cutover' ? intake.sample(rule) : 0;
    if (rule !== undefined && weight > 0) staleReads.served(rule, asker, weight);
  }
}

type Added = Parameters<ResponseSink['add']>;
