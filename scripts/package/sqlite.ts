import { createHash } from 'node:crypto';
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { Arch } from './tree.ts';
import { cached, run, zig, zigVersion } from './tools.ts';

/** The packages run from this glibc 2.x on, as Node does. The addon that better-sqlite3 publishes needs 2.34. */
export const glibcMinor = 28;

const source = 'node_modules/better-sqlite3';
const addonApi = 'node_modules/node-addon-api';

/** Compiles better-sqlite3 with the options of its own build, and returns the addon's path. `node`: a release, for its headers. */
export function compileSqlite(arch: Arch, node: string): string {
  const target = `${arch === 'x64' ? 'x86_64' : 'aarch64'}-linux-gnu.2.${glibcMinor}`;
  const common = ['-target', target, '-O2', '-g0', '-DNDEBUG', '-fPIC', '-fvisibility=hidden', '-w'];
  const ofSqlite = [...common, '-std=c99', ...definesIn('deps/defines.gypi')];
  const ofAddon = [...common, '-std=c++20', '-fno-exceptions', '-fno-rtti', ...definesIn('binding.gyp')];
  const manifests = [source, addonApi].map((each) => readFileSync(join(each, 'package.json'), 'utf8'));
  const inputs = JSON.stringify([zigVersion, manifests, ofSqlite, ofAddon]);
  const key = createHash('sha256').update(inputs).digest('hex').slice(0, 12);
  const place = cached(`sqlite-${arch}-${key}`, (to) => {
    const object = join(to, 'sqlite3.o');
    run(zig(), ['cc', ...ofSqlite, '-c', `${source}/deps/sqlite3/sqlite3.c`, '-o', object]);
    const headers = [`-I${source}/deps/sqlite3`, `-I${addonApi}`, `-I${node}/include/node`];
    // Node has a SQLite of its own, whose functions must not replace these.
    const link = ['-shared', '-s', '-Wl,-Bsymbolic', '-o', join(to, 'sqlite.node')];
    run(zig(), ['c++', ...ofAddon, ...headers, `${source}/src/better_sqlite3.cpp`, object, ...link]);
    rmSync(object);
  });
  return join(place, 'sqlite.node');
}

function definesIn(file: string): readonly string[] {
  const list = /'defines': \[([^\]]+)\]/.exec(readFileSync(join(source, file), 'utf8'))?.[1];
  if (list === undefined) throw new Error(`${source}/${file} no longer lists its defines`);
  return [...list.matchAll(/'([^']+)'/g)].map(([, name]) => `-D${name}`);
}
