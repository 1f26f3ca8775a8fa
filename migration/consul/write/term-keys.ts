// The fence for writes to Consul.
//
// Promise: Consul refuses the transaction of a gateway that has missed a step (rule D2).
//
// Mechanism: each rule has a *term key* at Consul, whose value is a term. A gateway remembers the index at which the key had
// its own term, and consul-txn.ts sends a check of that index with each write.
//
// Invariant: a writer never lowers a term key. Only the zone's owner does, after an aborted cutover
// (steps/term-key-restore.ts).

import type { IndexCheck } from './consul-txn.ts';
import type { Consul } from '../consul.ts';
import { gatewayKey } from '../rules/gateway-keys.ts';
import { ConnectionError } from '../http/connection.ts';
import { errorText } from '../../../src/kernel/error-text.ts';
import type { ConsulIdentity } from '../cluster/consul-identity.ts';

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

const attemptsMax = 5;

/**
 * The term keys at Consul. Each write at Consul checks, in its own transaction, that the term key still has the index that
 * goes with the writer's term. So Consul itself refuses a gateway that missed a step.
 */
export class TermKeys {
  readonly #consul: Consul;
  readonly #identity: ConsulIdentity | undefined;
  /** By prefix: the term and the index that its key has, as far as is known. */
  readonly #indexes = new Map<string, { readonly term: number; readonly index: number }>();
  /** By prefix: the highest index that its key ever had. */
  readonly #newest = new Map<string, number>();
  readonly #establishing = new Map<string, Promise<TermKeyOutcome>>();

  /** `identity`: is asked before a term key that is missing, or older than it was, is set again. */
  constructor(consul: Consul, identity?: ConsulIdentity) {
    this.#consul = consul;
    this.#identity = identity;
  }

  /** The index that a write has to check. Undefined: it must be read with `check`. */
  indexOf({ prefix, term }: RuleTerm): number | undefined {
    const known = this.#indexes.get(prefix);
    return known?.term === term ? known.index : undefined;
  }

  /** What a write has to check. Sets the term key where there is none, or one of an earlier term. */
  check(of: RuleTerm): Promise<TermKeyOutcome> | TermKeyOutcome {
    const index = this.indexOf(of);
    if (index !== undefined) return { kind: 'check', check: { key: gatewayKey.term(of.prefix), index } };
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
    this.#indexes.delete(prefix);
  }

  learn(of: RuleTerm, index: number): void {
    this.#indexes.set(of.prefix, { term: of.term, index });
    this.#newest.set(of.prefix, index);
  }

  async #establish(of: RuleTerm): Promise<TermKeyOutcome> {
    const key = gatewayKey.term(of.prefix);
    for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
      const reading = await this.#consul.readKey(key);
      if (reading.kind === 'trouble') return reading;
      const index = reading.kind === 'entry' ? reading.entry.modifyIndex : 0;
      if (index < (this.#newest.get(of.prefix) ?? Infinity)) {
        const why = await this.#clusterProblem();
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

  /** Why no term key may be set at the cluster that responds (rule I2 of ConsulIdentity). */
  async #clusterProblem(): Promise<string | undefined> {
    try {
      const cluster = await this.#identity?.check(this.#consul.reader);
      return cluster?.kind === 'other' ? cluster.why : undefined;
    } catch (error) {
      if (!(error instanceof ConnectionError)) throw error;
      return `it is not known which cluster responds: ${error.message}`;
    }
  }

  /** Sets the term key if it still has this index (0: is missing). Undefined: it has another one by now. */
  async #write(of: RuleTerm, index: number): Promise<TermKeyOutcome | undefined> {
    try {
      const written = await this.#consul.setText({
        key: gatewayKey.term(of.prefix),
        value: `${of.term}`,
        index,
      });
      return written === undefined ? undefined : this.#known(of, written);
    } catch (error) {
      const denied = error instanceof ConnectionError && error.kind === 'denied';
      return { kind: 'trouble', why: errorText(error), denied };
    }
  }

  #known(of: RuleTerm, index: number): TermKeyOutcome {
    this.learn(of, index);
    return { kind: 'check', check: { key: gatewayKey.term(of.prefix), index } };
  }
}
