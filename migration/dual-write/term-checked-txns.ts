import { hash, randomUUID } from 'node:crypto';
import { refusalReply } from '../../compat/wire/refusal-reply.ts';
import { abandoned } from '../../src/state/refusal.ts';
import { isJsonObject, type JsonObject } from '../../compat/wire/go-json.ts';
import type { Reply } from '../../compat/wire/http.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import type { Phases } from '../ports/parts.ts';
import { forwardedFailure, unreachable } from '../../compat/proxy/replies.ts';
import type { SourceProxy } from '../consul/proxy/source-proxy.ts';
import { isRateLimit } from '../consul/http/retry-policy.ts';
import {
  isDenied,
  txnBody,
  txnBytesMax,
  type IndexCheck,
  type SetOp,
  type TxnError,
} from '../consul/write/consul-txn.ts';
import type { TermKeys } from '../consul/write/term-keys.ts';
import type { RefuseMissedStep } from './missed-step.ts';
import { treesOf } from '../consul/rules/write-target.ts';
import type { TxnPlan } from './write-plans.ts';
import type { Consul } from '../consul/consul.ts';
import { gatewayKey } from '../consul/rules/gateway-keys.ts';

/** What came of a transaction at Consul. */
export type TxnOutcome =
  /** `deletedIndex`: the index of the transaction; 0 where nothing was deleted. `isLeased`: it checked no term key. */
  | {
      readonly kind: 'done';
      readonly results: readonly JsonObject[];
      readonly deletedIndex: number;
      readonly isLeased?: true;
    }
  /** Operations of the client failed: nothing was written. */
  | { readonly kind: 'failed'; readonly errors: readonly TxnError[] }
  /** The write cannot be made as a transaction: nothing was written. */
  | { readonly kind: 'no-txn' }
  | NotAcknowledged;

/** `refused`: nothing was written; `unknown`: Consul may have written. */
export interface NotAcknowledged {
  readonly kind: 'refused' | 'unknown';
  readonly reply: Reply;
}

/** What writes at Consul are made with. */
export interface SourceWriteContext {
  readonly gateway: GatewayPort;
  readonly phases: Phases;
  readonly consul: Consul;
  readonly proxy: SourceProxy;
  readonly termKeys: TermKeys;
  readonly refuseMissedStep: RefuseMissedStep;
}

/** See `LeasedWrites.during`. */
type UnderLease = (rules: TxnPlan['rules'], write: () => Promise<TxnOutcome>) => Promise<TxnOutcome>;

/** What Consul has denied a token: the gateways' keys, or the endpoint for transactions as a whole. */
type Denied = 'gateway-keys' | 'transactions';

/** How long a denial is remembered, milliseconds. */
const deniedMs = 60_000;
const tokensMax = 10_000;
const attemptsMax = 3;

/**
 * Writes at Consul as transactions that check the term keys of their rules: Consul itself refuses a gateway that
 * missed a step. Most tokens may not read those keys, and their transactions are sent under a lease instead.
 */
export class TermCheckedTxns {
  readonly #gateway: GatewayPort;
  readonly #phases: Phases;
  readonly #consul: Consul;
  readonly #termKeys: TermKeys;
  readonly #refuseMissedStep: RefuseMissedStep;
  readonly #underLease: UnderLease;
  /** By the hash of a token. `untilMs` is monotonic. */
  readonly #denials = new Map<string, { readonly what: Denied; readonly untilMs: number }>();

  constructor(
    { gateway, phases, consul, termKeys, refuseMissedStep }: SourceWriteContext,
    underLease: UnderLease,
  ) {
    this.#underLease = underLease;
    this.#gateway = gateway;
    this.#phases = phases;
    this.#consul = consul;
    this.#termKeys = termKeys;
    this.#refuseMissedStep = refuseMissedStep;
  }

  async send(plan: TxnPlan): Promise<TxnOutcome> {
    if (this.#deniedTo(plan.token) === undefined) {
      const checked = await this.#send(plan, plan.rules);
      if (checked.kind !== 'no-txn') return checked;
    }
    // Only the mark key tells the index of a deletion. Without it the key is read back, and a transaction gains nothing.
    if (this.#deniedTo(plan.token) !== 'gateway-keys' || plan.deletes) return { kind: 'no-txn' };
    const leased = await this.#underLease(plan.rules, () => this.#send(plan, []));
    return leased.kind === 'done' ? { ...leased, isLeased: true } : leased;
  }

  /** `rules`: the phase rules whose term keys the transaction checks. */
  async #send(plan: TxnPlan, rules: TxnPlan['rules']): Promise<TxnOutcome> {
    const { ops, token } = plan;
    for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
      const checks: IndexCheck[] = [];
      for (const rule of rules) {
        const known = this.#termKeys.check(rule);
        const outcome = known instanceof Promise ? await known : known;
        if (outcome.kind === 'stale') {
          return { kind: 'refused', reply: this.#refuseMissedStep(rule, outcome.term) };
        }
        if (outcome.kind === 'trouble') {
          // The migration token may not use the term key. A lease works without it.
          if (outcome.denied) return { kind: 'no-txn' };
          return { kind: 'refused', reply: unreachable(outcome.why) };
        }
        checks.push(outcome.check);
      }
      if (plan.request.isAbandoned?.() === true) return { kind: 'refused', reply: refusalReply(abandoned) };
      const restored = this.#restored(plan);
      const behind: SetOp[] = [
        ...restored.map(({ key, term }) => ({ key, value: String(term) })),
        // Consul returns no index for a deletion. The mark key is set in the same transaction, so it gets that index.
        ...(plan.deletes ? [{ key: gatewayKey.mark(this.#gateway.nodeName), value: randomUUID() }] : []),
      ];
      const body = txnBody(checks, ops, behind);
      if (body.length > txnBytesMax) return { kind: 'no-txn' };
      const answer = await this.#consul.txn(body, token);
      if (answer.kind !== 'answer') {
        const reply = unreachable(answer.why);
        return { kind: answer.kind === 'unsent' ? 'refused' : 'unknown', reply };
      }
      const { text, said } = answer;
      if (isRateLimit(answer.status, text))
        return { kind: 'refused', reply: forwardedFailure(answer.status, text) };
      if (answer.status >= 500) return { kind: 'unknown', reply: forwardedFailure(answer.status, text) };
      if (said.kind === 'other') {
        if (answer.status === 200)
          return { kind: 'unknown', reply: unreachable('its response is not valid') };
        if (answer.status === 403 || isDenied(text)) this.#noteDenied(token, 'transactions');
        return { kind: 'no-txn' };
      }
      if (said.kind === 'done') {
        const results = said.results.slice(checks.length, said.results.length - behind.length);
        const behindResults = said.results.slice(said.results.length - behind.length);
        for (const [at, { prefix, term }] of restored.entries()) {
          const index = modifyIndexOf(behindResults[at]);
          if (index === undefined) this.#termKeys.forget(prefix);
          else this.#termKeys.learn({ prefix, term }, index);
        }
        const deletedIndex = plan.deletes ? modifyIndexOf(said.results.at(-1)) : 0;
        if (deletedIndex === undefined)
          return { kind: 'unknown', reply: unreachable('its response lacks an index') };
        return { kind: 'done', results, deletedIndex };
      }
      const added = said.errors.filter(
        ({ opIndex }) => opIndex < checks.length || opIndex >= checks.length + ops.length,
      );
      if (added.length === 0) {
        return {
          kind: 'failed',
          errors: said.errors.map(({ opIndex, what }) => ({ opIndex: opIndex - checks.length, what })),
        };
      }
      if (added.some(({ what }) => isDenied(what))) {
        this.#noteDenied(token, 'gateway-keys');
        return { kind: 'no-txn' };
      }
      for (const rule of rules) this.#termKeys.forget(rule.prefix);
    }
    return { kind: 'refused', reply: unreachable('the term keys of its keys keep changing') };
  }

  /** Term keys that lie in a tree which the transaction deletes: it sets them again. */
  #restored({
    targets,
  }: TxnPlan): readonly { readonly prefix: string; readonly term: number; readonly key: string }[] {
    const trees = treesOf(targets);
    if (trees.length === 0) return [];
    return this.#phases.rules
      .filter(
        ({ of, prefix }) => of === 'kv' && trees.some((tree) => gatewayKey.term(prefix).startsWith(tree)),
      )
      .map(({ prefix, term }) => ({ prefix, term, key: gatewayKey.term(prefix) }));
  }

  #deniedTo(token: string): Denied | undefined {
    const denial = this.#denials.get(hashOf(token));
    return denial !== undefined && denial.untilMs > this.#gateway.clock.monoMs() ? denial.what : undefined;
  }

  #noteDenied(token: string, what: Denied): void {
    if (this.#denials.size >= tokensMax) this.#denials.clear();
    this.#denials.set(hashOf(token), { what, untilMs: this.#gateway.clock.monoMs() + deniedMs });
  }
}

function hashOf(token: string): string {
  return token === '' ? '' : hash('sha256', token, 'base64');
}

function modifyIndexOf(result: JsonObject | undefined): number | undefined {
  const kv = result?.['KV'];
  const index = isJsonObject(kv) ? kv['ModifyIndex'] : undefined;
  return typeof index === 'number' ? index : undefined;
}
