import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';

export const zigVersion = '0.15.2';
const nfpmVersion = '2.48.0';

const { GRAPEVINE_CACHE_DIR, XDG_CACHE_HOME } = process.env;
const cache = GRAPEVINE_CACHE_DIR || join(XDG_CACHE_HOME || join(homedir(), '.cache'), 'grapevine');

export function run(command: string, args: readonly string[], env: NodeJS.ProcessEnv = {}): void {
  try {
    execFileSync(command, args, { stdio: ['ignore', 'ignore', 'inherit'], env: { ...process.env, ...env } });
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code !== 'ENOENT') throw cause;
    throw new Error(`${command} is not installed: see docs/install.md#build-the-packages`, { cause });
  }
}

/** A directory of the cache. `fill` is called if it is missing, and an interrupted call leaves nothing under that name. */
export function cached(name: string, fill: (directory: string) => void): string {
  const place = join(cache, name);
  if (existsSync(place)) return place;
  console.error(`making ${place}`);
  mkdirSync(cache, { recursive: true });
  const partial = mkdtempSync(`${place}.`);
  try {
    fill(partial);
    renameSync(partial, place);
  } finally {
    rmSync(partial, { recursive: true, force: true });
  }
  return place;
}

/** A compiler of C and C++ for any processor and any version of glibc. Its makers publish it on PyPI. */
export function zig(): string {
  const place = cached(`zig-${zigVersion}`, (to) =>
    run('python3', ['-m', 'pip', 'install', '--no-compile', '--target', to, `ziglang==${zigVersion}`]),
  );
  return join(place, 'ziglang/zig');
}

export function nfpm(): string {
  if (spawnSync('nfpm', ['--version']).status === 0) return 'nfpm';
  const place = cached(`nfpm-${nfpmVersion}`, (to) =>
    run('go', ['install', `github.com/goreleaser/nfpm/v2/cmd/nfpm@v${nfpmVersion}`], { GOBIN: to }),
  );
  return join(place, 'nfpm');
}
