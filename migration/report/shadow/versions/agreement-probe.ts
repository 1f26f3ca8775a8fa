import { createHash } from 'node:crypto';
import { Kind } from '../../../../src/state/kinds.ts';
import type { GatewayPort } from '../../../ports/gateway-port.ts';
import type { Evidence } from '../../evidence/evidence.ts';
import type { ScopeKey } from '../../evidence/snapshot.ts';
import { askAll, serve } from '../../../calls/calls.ts';
import { calls } from '../../../calls/table.ts';

/** Measures φ (Facebook's TAO): how often all gateways would answer a read of a key alike. */
export class AgreementProbe {
  readonly #gateway: GatewayPort;
  readonly #evidence: Evidence;

  constructor(gateway: GatewayPort, evidence: Evidence) {
    this.#gateway = gateway;
    this.#evidence = evidence;
    serve(gateway, calls.keyDigest, ({ key }) => ({ digest: this.#digest(key) }));
  }

  /** Asks all gateways for the version of a key, and counts whether they agree. Never rejects. */
  async ask(at: ScopeKey, key: string): Promise<void> {
    const members = this.#gateway.gateways().filter(({ alive }) => alive);
    const own = members.find(({ nodeId }) => nodeId === this.#gateway.nodeId);
    const others = members.filter((member) => member !== own);
    if (own === undefined || others.length === 0) return;
    const digest = this.#digest(key);
    const replies = (await askAll(this.#gateway, others, calls.keyDigest, { key })).map((answer) => ({
      region: answer.member.region,
      digest: answer.ok ? answer.reply.digest : undefined,
    }));
    const hasChanged = digest !== this.#digest(key);
    const count = (where: 'zone' | 'all', asked: typeof replies): void => {
      if (asked.length === 0) return;
      const isUnknown = hasChanged || asked.some((reply) => reply.digest === undefined);
      const isAgreed = asked.every((reply) => reply.digest === digest);
      this.#evidence.agreement(at, where, isUnknown ? 'unknown' : isAgreed ? 'agreed' : 'disagreed');
    };
    count('all', replies);
    count(
      'zone',
      replies.filter(({ region }) => region === own.region),
    );
  }

  /** Covers what every replica holds of a key. Indexes differ by gateway, and are left out. */
  #digest(key: string): string {
    const row = this.#gateway.view.get(Kind.kv, key);
    if (row === undefined || row.value === null) return '';
    return createHash('sha256')
      .update(`${row.term}\n${row.timeline}\n${row.stamp}\n`)
      .update(row.value)
      .digest('hex');
  }
}
