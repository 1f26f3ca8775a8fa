import { readFile } from 'node:fs/promises';
import { errorText } from '../../../src/kernel/error-text.ts';
import type { Logger } from '../../../src/kernel/logger.ts';
import type { SavedPeriod } from '../evidence/periods.ts';
import type { EvidencePart } from '../evidence/snapshot.ts';
import { replaceFile } from '../files/replace-file.ts';
import { type SavedSubjects, savedSubjectsSchema } from '../subjects/subject-model.ts';
import { upgradeEvidence } from './upgrade-evidence.ts';
import type { DatedSecret } from './fleet-secret.ts';
import { withOldCounters } from '../../../src/kernel/last-release.ts';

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
  /** The sum over all time. */
  readonly part: EvidencePart;
  readonly periods: readonly SavedPeriod[];
  readonly subjects?: SavedSubjects | undefined;
  readonly secret: DatedSecret | undefined;
}

/** Never rejects. What cannot be read is logged, and counts as nothing. */
export async function loadEvidence(
  store: EvidenceStore | undefined,
  log: Logger,
): Promise<SavedEvidence | undefined> {
  try {
    const text = await store?.load();
    if (text === undefined) return undefined;
    const { secret, secretMadeMs, part, periods, subjects } = JSON.parse(text) as Readonly<
      Record<string, unknown>
    >;
    const isSecret = typeof secret === 'string' && /^[0-9a-f]{64}$/.test(secret);
    return {
      ...upgradeEvidence({ part, periods }),
      subjects: savedSubjectsSchema.optional().parse(subjects),
      secret: isSecret ? { secret, madeMs: typeof secretMadeMs === 'number' ? secretMadeMs : 0 } : undefined,
    };
  } catch (error) {
    const why = errorText(error);
    log.warn({ why }, 'the stored evidence could not be read: starting with none');
    return undefined;
  }
}

/** Never rejects. A failure is logged. */
export async function saveEvidence(
  store: EvidenceStore | undefined,
  { secret, part, periods, subjects }: SavedEvidence,
  log: Logger,
): Promise<void> {
  try {
    await store?.save(
      JSON.stringify({
        secret: secret?.secret,
        secretMadeMs: secret?.madeMs,
        part: withOldCounters(part),
        periods: periods.map(withOldCounters),
        subjects,
      }),
    );
  } catch (error) {
    const why = errorText(error);
    log.warn({ why }, 'evidence could not be stored');
  }
}
