import { upgradeEvidence } from '../../../../migration/report/shadow/upgrade-evidence.ts';
import { Evidence } from '../../../../migration/report/evidence/evidence.ts';
import type { CellKey, EvidencePart } from '../../../../migration/report/evidence/snapshot.ts';

export const sampling = {
  percent: 100,
  noisePercent: 1,
  linearizablePercent: 1,
  recheckDelaysMs: [1_000, 5_000, 30_000],
  concurrencyMax: 4,
  perSecondMax: 50,
};

/** The evidence of one gateway. `startedMs`: its epoch. */
export function evidenceOf(name: string, startedMs = 1, saved?: EvidencePart): Evidence {
  const evidence = new Evidence(
    {
      gateway: { id: `id-${name}`, name, region: 'r1' },
      redaction: { mode: 'redacted', secretName: 'per-run', secretId: 's' },
      rules: { version: 1, sha256: 'x' },
      sampling,
    },
    startedMs,
  );
  if (saved !== undefined) evidence.resume(saved, upgradeEvidence({ part: saved }).periods);
  return evidence;
}

export function cellKey(prefix = 'app/', endpoint = 'kv-get'): CellKey {
  return { of: 'kv', prefix, phase: 'shadow', endpoint };
}

export function keyHmac(at: number): string {
  const hash = (at * 2_654_435_761 * 97_003) % 2 ** 48;
  return hash.toString(16).padStart(12, '0').padEnd(32, '0');
}
