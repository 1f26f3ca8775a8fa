// npm runs this after `npm install` in a clone, and before it packs the program. It is plain JavaScript, for any version of
// Node.
//
// `npm install -g git+https://…` also runs it, in a temporary clone. There npm applies `--global` to the packages of the clone,
// too: they are not installed in the clone, and the place of the program is a link to the clone. npm would then install the
// program into that link and remove it together with the clone. So the link is replaced by a directory here.
import { spawnSync } from 'node:child_process';
import { cpSync, existsSync, lstatSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const { npm_config_global: isGlobal, npm_config_global_prefix: prefix = '' } = process.env;
const place = join(prefix, process.platform === 'win32' ? '' : 'lib', 'node_modules/grapevine');
const isLinked =
  isGlobal === 'true' && lstatSync(place, { throwIfNoEntry: false })?.isSymbolicLink() === true;

if (isLinked) {
  rmSync(place);
  mkdirSync(place);
}
if (!existsSync('node_modules/rolldown')) {
  tell('fetching the packages that it is built from. This takes a minute or more');
  npm('ci', '--include=dev', '--ignore-scripts');
}
if (isLinked) restoreNode();
tell('building the program');
npm('run', 'build');

/** The link has also replaced the Node that npm had installed for the program. */
function restoreNode() {
  for (const name of Object.keys(JSON.parse(readFileSync('package.json', 'utf8')).optionalDependencies)) {
    const path = join('node_modules', name);
    if (existsSync(path)) cpSync(path, join(place, path), { recursive: true });
  }
}

/** In an install from git npm hides what this script prints, so that goes to the terminal itself. */
function tell(what) {
  if (process.stdout.isTTY) return;
  try {
    writeFileSync(process.platform === 'win32' ? '\\\\.\\CONOUT$' : '/dev/tty', `\rgrapevine: ${what}\n`, {
      flag: 'r+',
    });
  } catch {
    // There is no terminal.
  }
}

function npm(...args) {
  const env = { ...process.env, npm_config_global: 'false' };
  const { status } = spawnSync(process.execPath, [process.env.npm_execpath, ...args], {
    stdio: 'inherit',
    env,
  });
  if (status !== 0) process.exit(status ?? 1);
}
