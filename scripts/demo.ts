import { isBuilt } from '../test/support/gateway-process.ts';
import { check, endProgress, say, showCommands, step } from './demo/terminal.ts';
import { capture, keepLogs, stopAll } from './demo/processes.ts';
import { findConsul } from './demo/source.ts';
import { demoOut, Story } from './demo/story.ts';

// `npm run demo`: migrates a real Consul to gateways in another region while its clients work.

const usage = `Usage: npm run demo -- [-commands] [-keep]
  -commands  Show the commands of the operator, and what they print.
  -keep      Leave everything running after the cutover, and print the address of the UI.`;

async function main(flags: ReadonlySet<string>): Promise<number> {
  if ([...flags].some((flag) => flag !== 'commands' && flag !== 'keep')) {
    console.error(usage);
    return 2;
  }
  if (flags.has('commands')) showCommands();
  say(
    'Grapevine migrates a live Consul while clients work, loses its leader, and rolls back. It takes about a minute.',
  );
  let consul: string | undefined;
  await step('Setup', async (waiting) => {
    if (!isBuilt()) {
      waiting('building the program');
      const { code, output } = await capture([process.execPath], ['--import=tsx', 'scripts/build.ts']);
      check(code === 0, output);
    }
    waiting('looking for Consul');
    const found = await findConsul(waiting);
    if ('path' in found) return `Consul is ${(consul = found.path)}.`;
    return [
      'NO CONSUL CAN BE HAD, so a gateway plays its part. Put Consul on PATH, or name it in CONSUL_BIN.',
      ...found.missing.map((reason) => `    - ${reason}`),
    ].join('\n');
  });
  await new Story().tell(consul, flags.has('keep'));
  if (flags.has('keep')) await new Promise(() => undefined);
  if (!flags.has('commands'))
    say('`npm run demo -- -commands -keep` shows the commands, and leaves it running with its UI.');
  return 0;
}

let interrupted = false;
for (const [signal, code] of [
  ['SIGINT', 130],
  ['SIGTERM', 143],
  ['SIGHUP', 129],
] as const) {
  process.on(signal, () => {
    interrupted = true;
    endProgress();
    void stopAll().finally(() => process.exit(code));
  });
}
let code = 1;
try {
  code = await main(new Set(process.argv.slice(2).map((flag) => flag.replace(/^--?/, ''))));
} catch (error) {
  if (!interrupted) {
    console.error(error instanceof Error ? error.message : error);
    console.error(`The logs of Consul and the gateways are in ${keepLogs(demoOut)}.`);
  }
}
await stopAll();
// The links between the regions still have open sockets. An interrupted demo ends with the code of its signal.
if (!interrupted) process.exit(code);
