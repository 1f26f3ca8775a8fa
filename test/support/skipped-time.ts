import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { projectRoot } from './agent-process.ts';

/** Moves the clocks of real processes on: see skipped-time.cjs. */
export class SkippedTime {
  /** The environment of those processes. */
  readonly env: { readonly NODE_OPTIONS: string; readonly SKIPPED_MS_FILE: string };
  ms = 0;

  constructor(directory: string) {
    this.env = {
      NODE_OPTIONS: `--require=${join(projectRoot(), 'test/support/skipped-time.cjs')}`,
      SKIPPED_MS_FILE: join(directory, 'skipped-ms'),
    };
    this.skip(0);
  }

  skip(ms: number): void {
    this.ms += ms;
    writeFileSync(this.env.SKIPPED_MS_FILE, String(this.ms));
  }
}
