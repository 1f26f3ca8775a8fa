import { writeFile } from 'node:fs/promises';
import { assess, watchedMax } from '../../migration/assess/assess.ts';
import { assessmentHtml, assessmentText } from '../../migration/assess/layouts.ts';
import type { ExitCode, Host } from '../migrate/host.ts';
import type { ConsulFlags } from '../migrate/source-flags.ts';
import { withReadOnlyConsul } from './read-only-consul.ts';

export type AssessFlags = ConsulFlags & {
  readonly watch?: number;
  readonly html?: string;
  readonly json?: boolean;
};

const phases = { keys: 'reading keys', seconds: 'counting changes, seconds' } as const;

export function assessCommand(flags: AssessFlags, host: Host): Promise<ExitCode> {
  return withReadOnlyConsul(flags, host, async (consul) => {
    const found = await assess({
      consul,
      watcher: consul.open(watchedMax),
      watchMs: Math.max(0, flags.watch ?? 15_000),
      clock: host.clock,
      signal: host.signal,
      onProgress: (what, done, total) => host.progress.step({ phase: phases[what], done, total, detail: '' }),
    });
    host.progress.end();
    host.print(flags.json === true ? JSON.stringify(found, null, 2) : assessmentText(found));
    if (flags.html === undefined) return 0;
    // It names keys, so it is its owner's alone.
    await writeFile(flags.html, assessmentHtml(found, host.version), { mode: 0o600 });
    if (flags.json !== true) host.print(`  The page is ${flags.html}`);
    return 0;
  });
}
