import { join } from 'node:path';
import { askJson } from './demo/requests.ts';
import { denyByDefault, untilTokensWork } from './demo/access.ts';
import { showCopy } from './demo/copy.ts';
import { startFleet } from './demo/fleet.ts';
import { showMigration, sourceSettings } from './demo/migration.ts';
import { cacheDirectory, consulVersion, officialConsul } from './demo/official-consul.ts';
import { capture, grapevine, root, startAgent, stopAll, type Agent } from './demo/processes.ts';
import { failureCount, heading, say } from './demo/terminal.ts';

// `npm run demo`: moves a real Consul, while clients work, to three gateways in three regions, and back. Where no Consul can be
// had a gateway is the source, and is copied and compared; GRAPEVINE_DEMO=copy does that with a real Consul.

interface Source {
  readonly agent: Agent;
  /** Consul's command line; undefined where no Consul can be had. */
  readonly consul: readonly [string] | undefined;
}

/** The machine's own Consul, else Debian's package, else HashiCorp's release. Says why where none can be had. */
async function findConsul(): Promise<Source['consul']> {
  const { env, platform, arch } = process;
  if (platform === 'win32' && env['CONSUL_BIN']) return [env['CONSUL_BIN']];
  const own = await capture(['bash', join(root, 'scripts/real-consul.sh')]);
  if (own.code === 0) return [own.output.split('\n').at(-1) ?? ''];
  const reason = /^real-consul: (.*)/m.exec(own.output)?.[1] ?? 'there is no bash to look for a Consul with';
  // Who names a binary wants no other.
  if (env['CONSUL_BIN']) throw new Error(reason);
  const releases = env['GRAPEVINE_CONSUL_RELEASES'] || 'https://releases.hashicorp.com';
  say(`Fetching Consul ${consulVersion} from ${releases}: ${reason}.`);
  try {
    return [await officialConsul({ releases, cache: cacheDirectory(env), platform, arch })];
  } catch (error) {
    say(`NO CONSUL CAN BE HAD: ${(error as Error).message}. Put it on PATH, or name it in CONSUL_BIN.`);
    return undefined;
  }
}

/** `mayMove`: a Consul is moved while clients work; else it is only copied. */
async function startSource(consul: Source['consul'], mayMove: boolean): Promise<Source> {
  const isMoved = mayMove && consul !== undefined;
  const agent = await startAgent({
    name: 'source',
    program: consul ?? grapevine,
    // All clients have one address, from which Consul takes 200 connections by default.
    config: {
      bootstrap: true,
      ...(consul === undefined ? {} : { limits: { http_max_conns_per_client: 2000 } }),
      ...(isMoved ? denyByDefault() : {}),
    },
    ready: async (url) => (await askJson<string>(`${url}/v1/status/leader`)) !== '',
  });
  const version = consul === undefined ? '' : (await capture(consul, ['version'])).output.split('\n')[0];
  say(
    consul === undefined
      ? `A gateway plays Consul's part, and is only copied: ${agent.url}`
      : `A real Consul (${version}) serves on ${agent.url}`,
  );
  if (isMoved) {
    await untilTokensWork(agent.url);
    say('Its ACLs are on, and deny whatever no token allows.');
  }
  return { agent, consul };
}

async function main(): Promise<number> {
  const startMs = performance.now();
  const found = await findConsul();
  heading('A source Consul');
  const mayMove = process.env['GRAPEVINE_DEMO'] !== 'copy';
  const { agent: source, consul } = await startSource(found, mayMove);
  const next =
    consul === undefined || !mayMove
      ? await showCopy(source, consul)
      : await showMigration(source, consul, (token) => startFleet(sourceSettings(source.url, token)));

  heading('What to try next');
  say(next);
  const failures = failureCount();
  say(
    failures === 0
      ? `\nAll of it was as said. It took ${Math.round((performance.now() - startMs) / 1000)} s.`
      : `\n${failures} of the steps did not do what they say: see above.`,
  );
  return failures === 0 ? 0 : 1;
}

let interrupted = false;
for (const [signal, code] of [
  ['SIGINT', 130],
  ['SIGTERM', 143],
  ['SIGHUP', 129],
] as const) {
  process.on(signal, () => {
    interrupted = true;
    void stopAll().finally(() => process.exit(code));
  });
}
let code = 1;
try {
  code = await main();
} catch (error) {
  if (!interrupted) console.error(error instanceof Error ? error.message : error);
}
await stopAll();
// The links between the regions still have open sockets. An interrupted demo ends with the code of its signal.
if (!interrupted) process.exit(code);
