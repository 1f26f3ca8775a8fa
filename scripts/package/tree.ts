import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
} from 'node:fs';
import { join } from 'node:path';
import { foreignPackage } from '../foreign-package.ts';
import { run } from './tools.ts';

export type Arch = 'x64' | 'arm64';

export const manifest = JSON.parse(readFileSync('package.json', 'utf8')) as {
  readonly version: string;
  readonly description: string;
  readonly license: string;
  readonly files: readonly string[];
};

/** The release of Node that the tests run on. */
export const nodeRelease = (arch: Arch): string => foreignPackage(`node-linux-${arch}`, `node-linux-${arch}`);

/** Makes the directory that a host gets as /opt/grapevine: what npm would pack, with Node and one platform's addons. */
export function layOut(tree: string, arch: Arch, sqliteAddon: string): void {
  const koffi = `dist/koffi/linux_${arch}`;
  if (!existsSync(koffi)) throw new Error(`${koffi} is missing: "npm run build" says why`);
  const copy = (from: string, to = from): void => cpSync(from, join(tree, to), { recursive: true });
  mkdirSync(join(tree, 'bin'), { recursive: true });
  for (const path of [...manifest.files, 'package.json']) copy(path);
  for (const addons of ['build', 'koffi', 'prebuilds'])
    rmSync(join(tree, 'dist', addons), { recursive: true, force: true });
  copy(koffi);
  copy(sqliteAddon, `dist/prebuilds/linux-${arch}.node`);
  for (const path of ['bin/node', 'LICENSE']) copy(join(nodeRelease(arch), path), `node/${path}`);
  copy('scripts/package/launcher.sh', 'bin/grapevine');
  for (const program of ['bin/grapevine', 'node/bin/node']) chmodSync(join(tree, program), 0o755);
  symlinkSync('grapevine.js', join(tree, 'dist/bin/consul'));
  symlinkSync('../dist/bin/consul-unit.sh', join(tree, 'bin/consul-unit.sh'));
  // Whatever the umask of the checkout was.
  run('chmod', ['-R', 'u+w,go-w,a+rX', tree]);
}

/** The x of the oldest glibc 2.x on which Node and all addons of a tree load. */
export function glibcNeeded(tree: string): number {
  const minors = readdirSync(tree, { recursive: true, encoding: 'utf8' })
    .filter((path) => /(\.|bin\/)node$/.test(path))
    .flatMap((path) => [...readFileSync(join(tree, path), 'latin1').matchAll(/GLIBC_2\.(\d+)/g)]);
  return Math.max(...minors.map(([, minor]) => Number(minor)));
}
