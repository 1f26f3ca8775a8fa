// What the replication of a rule keeps across a restart. Without it everything is compared anew, which is always safe.
//
// The counts are committed with the records that they cover. The leaves have a register of their own, because they can take a
// megabyte, and every dual write reads the register with the counts. They are stored after their records, so never ahead of them.

import { z } from 'zod';
import { parseJson } from '../../../compat/wire/go-json.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { mirrorState } from '../../../src/state/migration/mirror.ts';
import type { PhaseRule } from '../../../src/state/migration/phases.ts';
import type { ReplicationCounts } from '../committer.ts';
import type { ReplicationDeps } from '../deps.ts';
import { LeafPart, noContent, type LeafHost } from './leaf-part.ts';

const count = z.number().int().nonnegative();
const countsShape = z.object({
  v: z.literal(1),
  timeline: count,
  term: count,
  counts: z.object({ copied: count, deleted: count, copiedBytes: count }),
});
const leavesShape = z.object({
  basis: z.string(),
  // prefix, tree, index (0: it must be read), digest of the names, items, bytes of names, bytes of values
  leaves: z.array(z.tuple([z.string(), z.boolean(), count, z.string(), count, count, count])),
});

export class KvCursor {
  readonly #deps: ReplicationDeps;
  readonly #rule: PhaseRule;
  readonly #timeline: number;
  readonly #basis: string;
  readonly #name: string;

  /** `basis`: the cluster, timeline and terms under which the leaves were read. */
  constructor(deps: ReplicationDeps, rule: PhaseRule, basis: string) {
    this.#deps = deps;
    this.#rule = rule;
    this.#timeline = deps.timeline();
    this.#basis = basis;
    this.#name = `tail/${rule.prefix}`;
  }

  loadCounts(): ReplicationCounts | undefined {
    const { gateway, source } = this.#deps;
    const { id } = source();
    const { cursors } = mirrorState(gateway.view.get(Kind.copyProgress, id)?.value ?? null, id);
    const cursor = parsed(countsShape, cursors[this.#name]);
    return cursor?.term === this.#rule.term && cursor.timeline === this.#timeline ? cursor.counts : undefined;
  }

  readonly withCounts = (counts: ReplicationCounts): Readonly<Record<string, string>> => ({
    [this.#name]: JSON.stringify({
      v: 1,
      timeline: this.#timeline,
      term: this.#rule.term,
      counts,
    }),
  });

  loadLeaves(host: LeafHost): readonly LeafPart[] {
    const value = this.#deps.gateway.view.get(Kind.sharedValue, this.#name)?.value;
    const cursor = parsed(leavesShape, value ? Buffer.from(value).toString() : undefined);
    // A single leaf has no scan, which would compare it with what the replica has received meanwhile.
    if (cursor?.basis !== this.#basis || cursor.leaves.length < 2) return [];
    return cursor.leaves.map(([prefix, tree, index, names, items, nameBytes, valueBytes]) => {
      const leaf = new LeafPart(host, { prefix, tree });
      leaf.fingerprint = index === 0 ? undefined : { index, names };
      leaf.content = { ...noContent, items, nameBytes, valueBytes };
      return leaf;
    });
  }

  async storeLeaves(all: readonly LeafPart[]): Promise<void> {
    const leaves = all.map(({ prefix, tree, fingerprint, content }) => {
      const { items, nameBytes, valueBytes, skipped, locks, kept } = content;
      // Those keys are named in the status, so their leaves are read again.
      const known = skipped.length + locks.length + kept === 0 ? fingerprint : undefined;
      return [prefix, tree, known?.index ?? 0, known?.names ?? '', items, nameBytes, valueBytes];
    });
    const value = Buffer.from(JSON.stringify({ basis: this.#basis, leaves }));
    const puts = [{ kind: Kind.sharedValue, key: this.#name, value }];
    await this.#deps.gateway.propose({ kind: 'local', puts, deletes: [], catalog: [] });
  }

  async dropLeaves(): Promise<void> {
    const { gateway } = this.#deps;
    if (!gateway.view.get(Kind.sharedValue, this.#name)?.value) return;
    const deletes = [{ kind: Kind.sharedValue, key: this.#name }];
    await gateway.propose({ kind: 'local', puts: [], deletes, catalog: [] });
  }
}

function parsed<T>(shape: z.ZodType<T>, text: string | undefined): T | undefined {
  const json = parseJson(text ?? '');
  return json.ok ? shape.safeParse(json.value).data : undefined;
}
