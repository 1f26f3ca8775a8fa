import { readdirSync, readFileSync } from 'node:fs';
import { openLibc } from './libc.ts';

/** How often dead processes are looked for. Node needs a moment at most to collect those that it started itself. */
const intervalMs = 2000;

const doNotWait = 1;

/**
 * Collects dead processes that others started and left behind, as process 1 of a container must: each counts against the
 * container's limit. Node collects only its own, and must do that itself, so a dead process is left to it for one round.
 * Returns a function that stops it; `onProblem` learns why nothing can be collected.
 */
export function collectOrphans(onProblem: (why: string) => void): () => void {
  let seen: ReadonlySet<number> = new Set();
  let collect: ((pid: number) => void) | undefined;
  const timer = setInterval(() => {
    const dead = deadChildren(process.pid);
    const left = dead.filter((pid) => seen.has(pid));
    seen = new Set(dead);
    if (left.length === 0) return;
    if (collect !== undefined) {
      for (const pid of left) collect(pid);
      return;
    }
    openCollector().then(
      (opened) => (collect = opened),
      (error: unknown) => {
        clearInterval(timer);
        onProblem(String(error));
      },
    );
  }, intervalMs);
  timer.unref();
  return () => clearInterval(timer);
}

async function openCollector(): Promise<(pid: number) => void> {
  const { libc } = await openLibc();
  const wait = libc.func('int waitpid(int pid, void *status, int options)');
  return (pid) => void wait(pid, null, doNotWait);
}

function deadChildren(parent: number): readonly number[] {
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .map(Number)
    .filter((pid) => {
      try {
        // `PID (NAME) STATE PARENT …`, where the name may hold anything.
        const [state, parentPid] = readFileSync(`/proc/${pid}/stat`, 'latin1')
          .replace(/^.*\) /s, '')
          .split(' ');
        return state === 'Z' && Number(parentPid) === parent;
      } catch {
        return false;
      }
    });
}
