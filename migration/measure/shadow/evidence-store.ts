import { readFile } from 'node:fs/promises';
import type { Logger } from '../../../src/kernel/logger.ts';
import type { EvidencePart } from '../evidence/snapshot.ts';
import { replaceFile } from '../replace-file.ts';
import { parsePart } from './evidence-schema.ts';

/** Where a gateway keeps its evidence while it is not running. */
export interface EvidenceStore {
  /** Undefined: nothing was saved. */
  load(): Promise<string | undefined>;
  save(text: string): Promise<void>;
}

export function evidenceFile(path: string): EvidenceStore {
  return {
    load: async () => {
      try {
        return await readFile(path, 'utf8');
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
        throw error;
      }
    },
    save: (text) => replaceFile(path, text),
  };
}

/** What outlives a gateway: its evidence, and the secret under which keys are shown in it. */
export interface SavedEvidence {
  readonly part: EvidencePart | undefined;
  readonly secret: Uint8Array | undefined;
}

/** Never rejects. What cannot be read is logged, and counts as nothing. */
export async function loadEvidence(store: EvidenceStore | undefined, log: Logger): Promise<SavedEvidence> {
  const nothing = { part: undefined, secret: undefined };
  try {
    const text = await store?.load();
    if (text === undefined) return nothing;
    const { secret, part } = JSON.parse(text) as { secret?: unknown; part?: unknown };
    const isSecret = typeof secret === 'string' && /^[0-9a-f]{64}$/.test(secret);
    return { part: parsePart(part), secret: isSecret ? Buffer.from(secret, 'hex') : undefined };
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error);
    log.warn({ why }, 'the evidence of before could not be read: a new one begins');
    return nothing;
  }
}

/** Never rejects. A failure is logged. */
export async function saveEvidence(
  store: EvidenceStore | undefined,
  secret: Uint8Array,
  part: EvidencePart,
  log: Logger,
): Promise<void> {
  try {
    await store?.save(JSON.stringify({ secret: Buffer.from(secret).toString('hex'), part }));
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error);
    log.warn({ why }, 'evidence could not be written down');
  }
}
