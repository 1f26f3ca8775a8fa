import { createHash } from 'node:crypto';
import { appendFileSync, readFileSync, rmSync } from 'node:fs';
import { basename, join } from 'node:path';
import { errorText } from '../src/kernel/error-text.ts';
import { packConsul, packNative } from './package/native.ts';
import { compileSqlite, glibcMinor } from './package/sqlite.ts';
import { run } from './package/tools.ts';
import { type Arch, glibcNeeded, layOut, manifest, nodeRelease } from './package/tree.ts';

// `npm run package`: makes the packages for hosts without Node from `dist` (docs/install.md#build-the-packages).

const out = 'release';

function list(file: string): void {
  const sum = createHash('sha256').update(readFileSync(file)).digest('hex');
  appendFileSync(join(out, 'SHA256SUMS'), `${sum}  ${basename(file)}\n`);
  console.log(file);
}

function pack(arch: Arch): void {
  const tree = join(out, 'grapevine');
  layOut(tree, arch, compileSqlite(arch, nodeRelease(arch)));
  const needed = glibcNeeded(tree);
  if (needed > glibcMinor)
    throw new Error(
      `Node or an addon in ${tree} needs glibc 2.${needed}, but the packages promise 2.${glibcMinor}`,
    );
  // Named by the processor as `uname -m` and Ansible print it.
  const stem = `grapevine-${manifest.version}-linux-${arch === 'x64' ? 'x86_64' : 'aarch64'}`;
  for (const format of ['tar.gz', 'deb', 'rpm']) {
    const file = join(out, `${stem}.${format}`);
    if (format === 'tar.gz') run('tar', ['--owner=0', '--group=0', '-czf', file, '-C', out, 'grapevine']);
    else packNative(tree, arch, file);
    list(file);
  }
  rmSync(tree, { recursive: true });
}

try {
  if (process.argv.length > 2) throw new Error('this command takes no arguments');
  rmSync(out, { recursive: true, force: true });
  pack('x64');
  pack('arm64');
  for (const format of ['deb', 'rpm']) {
    const file = join(out, `consul-by-grapevine-${manifest.version}.${format}`);
    packConsul(file);
    list(file);
  }
} catch (error) {
  console.error(`cannot build the packages: ${errorText(error)}`);
  process.exitCode = 1;
}
