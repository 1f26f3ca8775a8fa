import { spawnSync } from 'node:child_process';
import { chmodSync, cpSync, existsSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { rolldown } from 'rolldown';
import { bundledPackages, cycloneDx, licenceTexts } from './bundled-packages.ts';
import { foreignPackage } from './foreign-package.ts';

// `npm run build`: puts the program and all packages that it uses into `dist`, which runs without node_modules. A command loads
// only the files that it needs. They are CommonJS, because Node loads many more of its own modules for an ES module that
// imports `node:http`.

const out = 'dist';
const sqlite = 'node_modules/better-sqlite3';

const bundle = await rolldown({
  input: {
    'bin/grapevine': 'bin/grapevine.ts',
    'bin/docker-entrypoint': 'bin/docker-entrypoint.ts',
    'lib/thread-main': 'src/io/store/sqlite/thread-main.ts',
    'lib/history-main': 'src/io/history/history-main.ts',
  },
  platform: 'node',
  // That package does not say so itself, and would bring its generated clients and what they import.
  treeshake: { moduleSideEffects: [{ test: /@kubernetes[\\/]client-node[\\/]dist/, sideEffects: false }] },
  plugins: [
    {
      name: 'where koffi looks for its compiled code',
      transform: (code, id) =>
        id.includes('koffi/src/koffi/indirect')
          ? { code: code.replace('/../../build/koffi', '/../koffi'), map: { mappings: '' } }
          : null,
    },
  ],
  tsconfig: false,
  onLog: (level, log) => {
    throw new Error(`${level}: ${log.message}`);
  },
});
const { output } = await bundle.write({
  dir: out,
  cleanDir: true,
  format: 'cjs',
  entryFileNames: '[name].js',
  chunkFileNames: 'lib/[name].js',
  comments: false,
  sourcemap: 'hidden',
  sourcemapExcludeSources: true,
});
await bundle.close();
for (const name of ['grapevine', 'docker-entrypoint']) chmodSync(join(out, `bin/${name}.js`), 0o755);
cpSync('bin/consul-unit.sh', join(out, 'bin/consul-unit.sh'));
chmodSync(join(out, 'bin/consul-unit.sh'), 0o755);
cpSync('bin/script-functions.sh', join(out, 'bin/script-functions.sh'));
// The package around `dist` has ES modules.
writeFileSync(join(out, 'package.json'), `${JSON.stringify({ type: 'commonjs' })}\n`);

// For `grapevine version`. A source tree without git, as in a container's build, names no commit.
const described = spawnSync('git', ['describe', '--always', '--abbrev=8', '--exclude=*', '--dirty'], {
  encoding: 'utf8',
});
if (existsSync('.git') && described.status === 0) writeFileSync(join(out, 'commit'), described.stdout);

// SQLite, where its package looks for it (`lib/binding.js`): the builds for all platforms, and the one that was compiled here
// for a platform without a build.
cpSync(join(sqlite, 'prebuilds'), join(out, 'prebuilds'), { recursive: true });
const compiled = 'build/Release/better_sqlite3.node';
if (existsSync(join(sqlite, compiled))) cpSync(join(sqlite, compiled), join(out, compiled));

// What calls functions of Linux: the builds for all processors that have SQLite.
const koffi = [...new Set(['x64', 'arm64', process.arch])].flatMap((arch) => {
  try {
    const directory = foreignPackage(`@koromix/koffi-linux-${arch}`, 'koffi');
    for (const build of readdirSync(directory).filter((name) => /^(linux|musl)_/.test(name)))
      cpSync(join(directory, build), join(out, 'koffi', build), { recursive: true });
    return [directory];
  } catch (error) {
    // A build without a network is good for this machine.
    console.error(`Warning: this build cannot notify systemd on ${arch}. ${String(error)}`);
    return [];
  }
});

// The pages.
const pages = join(out, 'ui');
for (const name of readdirSync('ui').filter((file) => /\.(html|css|svg)$/.test(file))) {
  cpSync(join('ui', name), join(pages, name));
}
const pagesBundle = await rolldown({
  input: 'ui/app/main.tsx',
  platform: 'browser',
  // The pages share the report's code, which must not import a module of Node.
  onLog: (level, log, handle) => handle(log.code === 'UNRESOLVED_IMPORT' ? 'error' : level, log),
  transform: { jsx: { runtime: 'automatic', importSource: 'preact' } },
  tsconfig: false,
});
const pagesOutput = await pagesBundle.write({
  dir: pages,
  entryFileNames: 'app.js',
  // What is loaded on demand is named by its content, so that an open tab never gets a part of another version.
  chunkFileNames: '[name]-[hash].js',
  format: 'esm',
  minify: true,
  comments: false,
});
await pagesBundle.close();

const packages = bundledPackages([...[...output, ...pagesOutput.output].flatMap(modulesOf), ...koffi]);
writeFileSync(join(out, 'third-party-licences.txt'), licenceTexts(packages));
writeFileSync(join(out, 'sbom.cdx.json'), `${JSON.stringify(cycloneDx(packages), null, 2)}\n`);

function modulesOf(file: (typeof output)[number]): readonly string[] {
  return file.type === 'chunk' ? file.moduleIds : [];
}
