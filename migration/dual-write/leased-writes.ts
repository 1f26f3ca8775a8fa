import { refusalReply } from '../../compat/wire/refusal-reply.ts';
import { abandoned } from '../../src/state/refusal.ts';
import type { Reply } from '../../compat/wire/http.ts';
import type { PhaseRule } from '../../src/state/migration/phases.ts';
import { unreachable } from '../../compat/proxy/replies.ts';
import { gatewayKey, gatewayKeys } from '../consul/rules/gateway-keys.ts';
import { isDenied, plainAnswerOf } from '../consul/write/consul-txn.ts';
import { fleetTermOf } from './fleet-term.ts';
import type { NotAcknowledged, SourceWriteContext } from './term-checked-txns.ts';
import type { WritePlan } from './write-plans.ts';
import type { KeyReading } from '../consul/read/key-reading.ts';

/**
 * How long a gateway may write without a check of the term key after it has read the current term of a rule, milliseconds. If a gateway is
 * left out of a cutover, the cutover waits this long after raising the term key.
 */
export const leaseMs = 500;

const attemptsMax = 3;

/** The outcomes of a write that has certainly changed nothing, and tells its client nothing about a key. */
const unwritten: ReadonlySet<string> = new Set(['unsent', 'refused', 'no-txn']);

/** `untilMs`: monotonic. `refused`: why the gateway may not write now. */
type Lease =
  | { readonly kind: 'valid'; readonly untilMs: number }
  | { readonly kind: 'refused'; readonly reply: Reply };

/**
 * Fences writes by time, where no transaction can check the term key: the value is too large, or the client's token may not use
 * the key.
 */
export class LeasedWrites {
  readonly #context: SourceWriteContext;
  /** By prefix. */
  readonly #leases = new Map<string, { readonly term: number; readonly untilMs: number }>();
  /** By term and prefix: the reads that are under way. */
  readonly #renewals = new Map<string, Promise<Lease>>();
  /** By prefix: see `#recentTerm`. */
  readonly #termReads = new Map<string, { readonly term: Promise<number>; readonly untilMs: number }>();

  constructor(context: SourceWriteContext) {
    this.#context = context;
  }

  /** Makes a write under a lease for all of its rules. */
  async during<Sent extends { readonly kind: string }>(
    rules: readonly PhaseRule[],
    write: () => Promise<Sent>,
  ): Promise<Sent | NotAcknowledged> {
    const lease = await this.#lease(rules);
    if (lease.kind === 'refused') return lease;
    const sent = await write();
    if (unwritten.has(sent.kind) || this.#context.gateway.clock.monoMs() <= lease.untilMs) return sent;
    // The write may have reached Consul after a cutover that did not wait for it, so the term is checked again.
    const again = await this.#lease(rules, true);
    return again.kind === 'refused' ? { kind: 'unknown', reply: again.reply } : sent;
  }

  /** Sends a write as its client sent it. */
  async send(
    plan: WritePlan,
  ): Promise<{ readonly kind: 'written'; readonly reply: Reply } | NotAcknowledged> {
    const sent = await this.during(plan.rules, async () =>
      plan.request.isAbandoned?.() === true
        ? ({ kind: 'refused', reply: refusalReply(abandoned) } as const)
        : this.#context.proxy.passWhole(plan.plain()),
    );
    if ('reply' in sent) return sent;
    if (sent.kind !== 'answer') {
      return { kind: sent.kind === 'unsent' ? 'refused' : 'unknown', reply: unreachable(sent.why) };
    }
    const body = sent.body.toString();
    const contentType = sent.header('content-type');
    const reply: Reply = { kind: 'reply', status: sent.status, body, contentType, isForwarded: true };
    if (sent.status >= 500 && !isClientsFault(body)) return { kind: 'unknown', reply };
    return { kind: plan.wrote(sent.status, body) ? 'written' : 'refused', reply };
  }

  /**
   * The refusal for a read, where a term key shows that this gateway missed a step. Undefined: none does. Unlike a write, a read
   * sets no term key, and goes on where it cannot read one.
   */
  async missedStep(rules: readonly PhaseRule[]): Promise<Reply | undefined> {
    for (const rule of rules) {
      if (this.#validUntilMs(rule) !== undefined) continue;
      const term = await this.#recentTerm(rule);
      if (term <= rule.term) continue;
      // The cutover that has raised the term may still be aborted.
      this.#termReads.delete(rule.prefix);
      return this.#context.refuseMissedStep(rule, term);
    }
    return undefined;
  }

  /** The term at Consul, from a request that began less than `leaseMs` ago. All reads of that time share the request. */
  #recentTerm({ prefix }: PhaseRule): Promise<number> {
    const { gateway, consul } = this.#context;
    const nowMs = gateway.clock.monoMs();
    const recent = this.#termReads.get(prefix);
    if (recent !== undefined && nowMs < recent.untilMs) return recent.term;
    const term = consul.readKey(gatewayKey.term(prefix)).then(termOf);
    this.#termReads.set(prefix, { term, untilMs: nowMs + leaseMs });
    return term;
  }

  /** Undefined: this gateway has no lease for the rule. */
  #validUntilMs({ prefix, term }: PhaseRule): number | undefined {
    const lease = this.#leases.get(prefix);
    return lease?.term === term && lease.untilMs > this.#context.gateway.clock.monoMs()
      ? lease.untilMs
      : undefined;
  }

  /** Takes a lease for all of the rules. `anew`: existing leases do not count. */
  async #lease(rules: readonly PhaseRule[], anew = false): Promise<Lease> {
    let untilMs = Infinity;
    for (const rule of rules) {
      const validUntilMs = anew ? undefined : this.#validUntilMs(rule);
      if (validUntilMs !== undefined) {
        untilMs = Math.min(untilMs, validUntilMs);
        continue;
      }
      const lease = await (anew ? this.#read(rule) : this.#renew(rule));
      if (lease.kind === 'refused') return lease;
      this.#leases.set(rule.prefix, { term: rule.term, untilMs: lease.untilMs });
      untilMs = Math.min(untilMs, lease.untilMs);
    }
    return { kind: 'valid', untilMs };
  }

  /** The writes that find a lease expired share one read. */
  #renew(rule: PhaseRule): Promise<Lease> {
    const name = `${rule.term} ${rule.prefix}`;
    const renewal = this.#renewals.get(name) ?? this.#read(rule).finally(() => this.#renewals.delete(name));
    this.#renewals.set(name, renewal);
    return renewal;
  }

  /** Takes a lease by a new read. A read that is already under way may have been served before this call. */
  async #read(rule: PhaseRule): Promise<Lease> {
    const { gateway, consul, termKeys, refuseMissedStep } = this.#context;
    const refused = (reply: Reply): Lease => ({ kind: 'refused', reply });
    for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
      // The lease counts from the start of the request, since the value that is read cannot be older than that.
      const untilMs = gateway.clock.monoMs() + leaseMs;
      const reading = await consul.readKey(gatewayKey.term(rule.prefix));
      if (reading.kind === 'trouble') {
        return reading.denied ? this.#askFleet(rule, reading.why) : refused(unreachable(reading.why));
      }
      const term = termOf(reading);
      if (term > rule.term) return refused(refuseMissedStep(rule, term));
      if (term === rule.term) return { kind: 'valid', untilMs };
      const set = await termKeys.set(rule);
      if (set.kind === 'stale') return refused(refuseMissedStep(rule, set.term));
      if (set.kind === 'trouble') {
        return set.denied ? this.#askFleet(rule, set.why) : refused(unreachable(set.why));
      }
    }
    return refused(unreachable('the term key of its keys keeps changing'));
  }

  /** Takes a lease by asking all gateways, if Consul refuses the migration token. */
  async #askFleet(rule: PhaseRule, denied: string): Promise<Lease> {
    const { gateway, refuseMissedStep } = this.#context;
    const untilMs = gateway.clock.monoMs() + leaseMs;
    const told = await fleetTermOf(gateway, rule);
    if (told.kind === 'present') return { kind: 'valid', untilMs };
    if (told.kind === 'stale') return { kind: 'refused', reply: refuseMissedStep(rule, told.term) };
    const why = `the token of this gateway may not use ${gatewayKeys} at Consul (${denied}), and not every gateway can be asked`;
    return { kind: 'refused', reply: unreachable(`${why}: ${told.why}`) };
  }
}

function termOf(reading: KeyReading): number {
  return reading.kind === 'entry' ? Number(Buffer.from(reading.entry.value).toString()) : 0;
}

/** Whether a 500 says what is wrong with the request: then nothing was written. */
function isClientsFault(text: string): boolean {
  return typeof plainAnswerOf(text) === 'string' || isDenied(text);
}
