import type { OriginId } from '../../crdt/log-entry.ts';
import type { Instant } from '../../kernel/instant.ts';
import type { Replication } from '../../replication/replication.ts';
import type { Swim } from '../../swim/swim.ts';
import type { Replica } from '../replica/replica.ts';
import { startupMsMax, type StartupCheck } from './startup-check.ts';

export interface OriginRenewalOptions {
  readonly replica: Replica;
  readonly replication: Replication;
  readonly swim: Swim;
  readonly startupCheck: StartupCheck;
  readonly newOrigin: () => OriginId;
  readonly warn: (text: string, facts: Readonly<Record<string, string | number>>) => void;
}

/**
 * Gives the gateway a new origin if the next seqs of its log are, or may be, already used. That happens with a restored backup:
 * other gateways then have entries of its log that its own database lacks.
 */
export class OriginRenewal {
  readonly #options: OriginRenewalOptions;
  /** Head of the log when this process started. What it has logged since is logged again under the new origin. */
  readonly #startHead: number;

  constructor(options: OriginRenewalOptions) {
    this.#options = options;
    this.#startHead = options.replica.headSeq;
  }

  /** Another gateway has this one's log up to `known`, which is further than the database has it. */
  behind(known: number, now: Instant): void {
    const { replica, replication, startupCheck } = this.#options;
    const { origin } = replica;
    const text =
      'this database is older than what it wrote before: a restored backup. Going on under a new origin';
    this.#renew(text, known, now);
    startupCheck.catchUp(now, {
      areBack: () => replication.seenUpTo(origin, replication.headKnown(origin)),
      areComing: () => replication.isFetching(origin),
    });
    replica.followUpsPaused = true;
  }

  /**
   * A live gateway has not reported how far it has this one's log, which may thus be longer than the database has it.
   */
  unconfirmed(now: Instant): void {
    const text =
      'a live gateway has not reported how far it has the log of this one: going on under a new origin, ' +
      'as if this database were a restored backup';
    this.#renew(text, this.#options.replica.headSeq, now);
  }

  /** Too few gateways have reported in time, and nothing shows whether the database is a restored backup. */
  unanswered(): void {
    this.#options.warn(
      'too few other gateways have answered since the start: accepting writes without them. If this database is a ' +
        'restored backup, locks and compare-and-set writes since that backup may be granted a second time',
      { waited_s: startupMsMax / 1000 },
    );
  }

  #renew(text: string, known: number, now: Instant): void {
    const { replica, replication, swim, newOrigin, warn } = this.#options;
    const origin = newOrigin();
    warn(text, { origin: replica.origin, head: replica.headSeq, known, new_origin: origin });
    replica.renewOrigin(origin, this.#startHead);
    replication.originRenewed(known, now);
    swim.updateSelf({ ...swim.self.facts, origin }, now.monoMs);
  }
}
