import type { SampleSide } from '../evidence/snapshot.ts';
import type { Redactor } from '../rules/redactor.ts';
import type { NormalizedAnswer } from './answers/normalize.ts';

const textLengthMax = 256;

/** One entry of a response as a sample shows it, or what the response tells without such an entry. */
export function sampleSide(redactor: Redactor, answer: NormalizedAnswer, entryId: string): SampleSide {
  const { status, index, entries } = answer;
  const entry = entries.get(entryId);
  if (entry === undefined) return { status, length: 0, hmac: '', index };
  return {
    status,
    length: entry.length,
    hmac: redactor.hmac(`value\n${entry.content}`),
    index: entry.version ?? index,
    // Responses that show no flags show no lock either: values alone, names, the catalog.
    ...(entry.flags === '' ? {} : { flags: entry.flags, held: entry.session !== '' }),
    ...(redactor.mode === 'revealed' ? { text: entry.content.slice(0, textLengthMax) } : {}),
  };
}
