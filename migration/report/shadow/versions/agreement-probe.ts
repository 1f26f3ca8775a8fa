import { createHash } from 'node:crypto';
import { z } from 'zod';
import { Kind } from '../../../../src/state/kinds.ts';
import type { GatewayPort } from '../../../ports/gateway-port.ts';
import type { Evidence } from '../../evidence/evidence.ts';
import type { ScopeKey } from '../../evidence/snapshot.ts';

const requestSchema = z.object({ key: z.string().max(64 * 1024) });
const replySchema = z.object({ digest: z.string().max(64) });

const topic = 'key-digest';
const waitMs = 2_000;

/** Measures φ (Facebook's TAO): how often all gateways would answer a read of a key alike. */
export class AgreementProbe {
  readonly #gateway: GatewayPort;
  readonly #evidence: Evidence;

  constructor(gateway: GatewayPort, evidence: Evidence) {
    this.#gateway = gateway;
    this.#evidence = evidence;
    gateway.serve(topic, (body) => Promise.resolve({ digest: this.#digest(requestSchema.parse(body).key) }));
  }

  /** Asks all gateways for the version of a key, and counts whether they agree. Never rejects. */
  async ask(at: ScopeKey, key: string): Promise<void> {
    const members = this.#gateway.gateways().filter(({ alive }) => alive);
    const own = members.find(({ nodeId }) => nodeId === this.#gateway.nodeId);
    const others = members.filter((member) => member !== own);
    if (own === undefined || others.length === 0) return;
    const digest = this.#digest(key);
    const replies = await Promise.all(
      others.map(async ({ nodeName, region }) => ({ region, digest: await this.#askOne(nodeName, key) })),
    );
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

  async #askOne(nodeName: string, key: string): Promise<string | undefined> {
    try {
      return replySchema.parse(await this.#gateway.call(nodeName, topic, { key }, waitMs)).digest;
    } catch {
      return undefined;
    }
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
