import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { projectRoot } from './agent-process.ts';

/** Whether the checkout has this commit. A shallow clone may not. */
export function hasCommit(commit: string): boolean {
  return spawnSync('git', ['cat-file', '-e', `${commit}^{commit}`], { cwd: projectRoot() }).status === 0;
}

/**
 * The command line that runs `grapevine` as of an earlier commit. That commit's own build makes the program, with the packages
 * that are installed at its first use. It is kept beside those packages, until `npm ci` removes it. `@aws-sdk/client-ec2`
 * is installed only for these builds: releases up to 0.6 import it.
 */
export function releasedProgram(commit: string): readonly string[] {
  const cache = join(projectRoot(), 'node_modules/.cache/releases');
  const release = join(cache, commit);
  if (!existsSync(release)) {
    mkdirSync(cache, { recursive: true });
    const built = mkdtempSync(`${release}-`);
    try {
      build(commit, built);
      renameSync(built, release);
    } catch (error) {
      rmSync(built, { recursive: true });
      // Another test file may have built the same release meanwhile.
      if (!existsSync(release)) throw error;
    }
  }
  return [process.execPath, join(release, 'dist/bin/grapevine.js')];
}

/** Writes the .deb of an earlier commit, as that commit's own scripts pack it. */
export function packReleased(commit: string, file: string): void {
  const script = `import { packNative } from './scripts/package/native.ts';
    import { layOut } from './scripts/package/tree.ts';
    layOut('tree', process.arch, 'dist/prebuilds/linux-' + process.arch + '.node');
    packNative('tree', process.arch, process.argv[1], { deb: { compression: 'none' } });`;
  inBuilt(commit, (cwd) =>
    execFileSync(process.execPath, ['--import=tsx', '--input-type=module', '-e', script, file], { cwd }),
  );
}

function build(commit: string, into: string): void {
  // Release 0.1 reads its pages from `ui`.
  inBuilt(commit, (cwd) => execFileSync('cp', ['-R', 'dist', 'ui', 'package.json', into], { cwd }));
}

function inBuilt(commit: string, work: (sources: string) => unknown): void {
  const root = projectRoot();
  const sources = mkdtempSync(join(tmpdir(), 'grapevine-test-release-'));
  try {
    const archive = execFileSync('git', ['archive', commit], { cwd: root, maxBuffer: 2 ** 28 });
    execFileSync('tar', ['x', '-C', sources], { input: archive });
    symlinkSync(join(root, 'node_modules'), join(sources, 'node_modules'));
    execFileSync('npm', ['run', 'build'], { cwd: sources, stdio: 'pipe' });
    work(sources);
  } finally {
    rmSync(sources, { recursive: true });
  }
}
