import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { projectRoot } from './agent-process.ts';

/** Release 0.9, the only one beside which this one runs. */
export const lastRelease = 'afca0fed';

/** The releases whose stored data is in test/released, the oldest first. */
export const releases = [
  'de4e47c',
  '64beaa3b',
  'f88db4f2',
  '3bf09e90',
  '1aedc18e',
  'eda9dbd6',
  '93767d85',
  '0d4cca37',
  lastRelease,
];

/**
 * The command line that runs `grapevine` as of the last release. Its own build makes the program, with the packages
 * that are installed at its first use. It is kept beside those packages, until `npm ci` removes it.
 */
export function releasedProgram(): readonly string[] {
  const cache = join(projectRoot(), 'node_modules/.cache/releases');
  const release = join(cache, lastRelease);
  if (!existsSync(release)) {
    mkdirSync(cache, { recursive: true });
    const built = mkdtempSync(`${release}-`);
    try {
      inBuilt((cwd) => execFileSync('cp', ['-R', 'dist', 'package.json', built], { cwd }));
      renameSync(built, release);
    } catch (error) {
      rmSync(built, { recursive: true });
      // Another test file may have built the same release meanwhile.
      if (!existsSync(release)) throw error;
    }
  }
  return [process.execPath, join(release, 'dist/bin/grapevine.js')];
}

/** Writes the .deb of the last release, as its own scripts pack it. */
export function packReleased(file: string): void {
  const script = `import { packNative } from './scripts/package/native.ts';
    import { layOut } from './scripts/package/tree.ts';
    layOut('tree', process.arch, 'dist/prebuilds/linux-' + process.arch + '.node');
    packNative('tree', process.arch, process.argv[1], { deb: { compression: 'none' } });`;
  inBuilt((cwd) =>
    execFileSync(process.execPath, ['--import=tsx', '--input-type=module', '-e', script, file], { cwd }),
  );
}

function inBuilt(work: (sources: string) => unknown): void {
  const root = projectRoot();
  if (spawnSync('git', ['cat-file', '-e', `${lastRelease}^{commit}`], { cwd: root }).status !== 0)
    throw new Error(
      `this checkout lacks ${lastRelease}, the commit of the last release: run "git fetch --unshallow"`,
    );
  const sources = mkdtempSync(join(tmpdir(), 'grapevine-test-release-'));
  try {
    const archive = execFileSync('git', ['archive', lastRelease], { cwd: root, maxBuffer: 2 ** 28 });
    execFileSync('tar', ['x', '-C', sources], { input: archive });
    symlinkSync(join(root, 'node_modules'), join(sources, 'node_modules'));
    execFileSync('npm', ['run', 'build'], { cwd: sources, stdio: 'pipe' });
    work(sources);
  } finally {
    rmSync(sources, { recursive: true });
  }
}
