import { CommandFailure } from '../../compat/client/failure.ts';
import type { Report } from '../report/model.ts';

/** Who is not served now, for an operator who is about to make a step. It stops no step, even if it cannot be told. */
export async function unservedWarnings(get: (path: string) => Promise<Report>): Promise<readonly string[]> {
  const { unservedTexts } = await import('../report/subjects/subject-text.ts');
  try {
    const report = await get('/v1/grapevine/migration/report?reveal=true');
    return unservedTexts(report).map((text) => `not served before this step: ${text}`);
  } catch (error) {
    if (!(error instanceof CommandFailure)) throw error;
    return [`it is not known who is served; ask \`grapevine migrate report\` (${error.message})`];
  }
}
