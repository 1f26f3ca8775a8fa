import type { ClusterCheck } from '../cluster/same-cluster.ts';
import type { SourceAsker } from '../proxy/source-proxy.ts';
import { readKey } from '../read/read-key.ts';
import { gatewayKeys } from '../rules/gateway-keys.ts';
import { entryOf, isDenied, readTxnAnswer, txnBody, type IndexCheck } from './consul-txn.ts';

/** A rule for a prefix, as of one term. */
export interface RuleTerm {
  readonly prefix: string;
  readonly term: number;
}

/**
 * - `check`: what a write of this term has to check;
 * - `stale`: Consul has a later term, so this gateway missed a step;
 * - `trouble`: Consul could not be asked, or, where `denied`, refuses the token.
 */
export type TermKeyOutcome =
  | { readonly kind: 'check'; readonly check: IndexCheck }
  | { readonly kind: 'stale'; readonly term: number }
  | { readonly kind: 'trouble'; readonly why: string; readonly denied: boolean };

/** The key at Consul whose value is the term of a prefix. */
export function termKey(prefix: string): string {
  return `${gatewayKeys}term/${prefix}`;
}

const attemptsMax = 5;
const noValue = new Uint8Array();

/**
 * The term keys at Consul. Each write there checks, in its own transaction, that the term key still has the index that
 * goes with the writer's term. So Consul itself refuses a gateway that missed a step.
 */
export class TermKeys {
  readonly #source: SourceAsker;
  readonly #token: () => string;
  readonly #cluster: ClusterCheck | undefined;
  /** By prefix: the term and the index that its key has, as far as is known. */
  readonly #held = new Map<string, { readonly term: number; readonly index: number }>();
  /** By prefix: the highest index that its key ever had. */
  readonly #newest = new Map<string, number>();
  readonly #establishing = new Map<string, Promise<TermKeyOutcome>>();

  /** `cluster`: asked before a term key that is missing, or older than it was, is set again. */
  constructor(source: SourceAsker, token: () => string, cluster?: ClusterCheck) {
    this.#source = source;
    this.#token = token;
    this.#cluster = cluster;
  }

  /** The index that a write has to check. Undefined: it must be read with `check`. */
  indexOf({ prefix, term }: RuleTerm): number | undefined {
    const held = this.#held.get(prefix);
    return held?.term === term ? held.index : undefined;
  }

  /** What a write has to check. Sets the term key where there is none, or one of an earlier term. */
  check(of: RuleTerm): Promise<TermKeyOutcome> | TermKeyOutcome {
    const index = this.indexOf(of);
    if (index !== undefined) return { kind: 'check', check: { key: termKey(of.prefix), index } };
    const name = `${of.term} ${of.prefix}`;
    const outcome =
      this.#establishing.get(name) ?? this.#establish(of).finally(() => this.#establishing.delete(name));
    this.#establishing.set(name, outcome);
    return outcome;
  }

  /** As `check`, and reads the term key even where it is known. */
  set(of: RuleTerm): Promise<TermKeyOutcome> {
    this.forget(of.prefix);
    return Promise.resolve(this.check(of));
  }

  /** To be called when a check of the prefix failed: what is known of its key is out of date. */
  forget(prefix: string): void {
    this.#held.delete(prefix);
  }

  learn(of: RuleTerm, index: number): void {
    this.#held.set(of.prefix, { term: of.term, index });
    this.#newest.set(of.prefix, index);
  }

  async #establish(of: RuleTerm): Promise<TermKeyOutcome> {
    const key = termKey(of.prefix);
    for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
      const reading = await readKey(this.#source, this.#token(), key);
      if (reading.kind === 'trouble') return reading;
      const index = reading.kind === 'entry' ? reading.entry.modifyIndex : 0;
      if (index < (this.#newest.get(of.prefix) ?? Infinity)) {
        const why = await this.#cluster?.problem();
        if (why !== undefined) return { kind: 'trouble', why, denied: false };
      }
      if (reading.kind === 'entry') {
        const term = Number(Buffer.from(reading.entry.value).toString());
        if (term > of.term) return { kind: 'stale', term };
        if (term === of.term) return this.#known(of, index);
      }
      const outcome = await this.#write(of, index);
      if (outcome !== undefined) return outcome;
    }
    return { kind: 'trouble', why: `${key} keeps changing`, denied: false };
  }

  /** Sets the term key if it still has this index (0: is missing). Undefined: it has another one by now. */
  async #write(of: RuleTerm, index: number): Promise<TermKeyOutcome | undefined> {
    const value = Buffer.from(String(of.term)).toString('base64');
    const operation = { KV: { Verb: 'cas', Key: termKey(of.prefix), Value: value, Index: index } };
    const answer = await this.#source.ask({
      method: 'PUT',
      path: '/v1/txn',
      token: this.#token(),
      body: txnBody([], [JSON.stringify(operation)], []),
    });
    if (answer.kind !== 'answer') return { kind: 'trouble', why: answer.why, denied: false };
    const text = answer.body.toString();
    const said = readTxnAnswer(answer.status, text);
    const written = said.kind === 'done' ? entryOf(said.results[0], noValue) : undefined;
    if (written !== undefined) return this.#known(of, written.modifyIndex);
    const denied = answer.status === 403 || isDenied(text);
    if (said.kind !== 'other' && !denied) return undefined;
    return { kind: 'trouble', why: `${answer.status} ${text.slice(0, 200)}`, denied };
  }

  #known(of: RuleTerm, index: number): TermKeyOutcome {
    this.learn(of, index);
    return { kind: 'check', check: { key: termKey(of.prefix), index } };
  }
}
