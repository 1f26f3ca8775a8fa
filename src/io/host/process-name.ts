import { writeFileSync } from 'node:fs';

/**
 * Sets the name by which `pidof`, `pkill` and monitors find this process on Linux. Node's own is `MainThread`. `process.title` would
 * also overwrite the command line, which a swap reads.
 */
export function nameProcess(name: string): void {
  try {
    // A process with capabilities may write only the file of its thread.
    writeFileSync('/proc/thread-self/comm', name);
  } catch {
    // Without /proc, no tool looks for the name there.
  }
}
