import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { currentConfig, currentScripts } from '../test/cli/consul/cases-current.ts';
import { recordingFile, runCases, writeCaseFiles, type Recording } from '../test/cli/consul/recording.ts';
import { runCommand, type CommandResult } from '../test/support/agent-process.ts';
import { consulBinary, consulVersion, startRealConsul } from '../test/support/real-consul.ts';

// Records the commands and flags of the Consul in CONSUL_BIN, and what it prints for test/cli/consul/cases-current.ts.
// Run it as `CONSUL_BIN=/path/to/consul npx tsx scripts/record-commands.ts && npm run format`.

/** The flags of this command and of all below it, as their help lists them. */
async function flagsBelow(path: readonly string[]): Promise<readonly (readonly [string, string])[]> {
  const { stdout, stderr } = await runCommand(consulBinary(), [...path, '-help']);
  const help = stdout + stderr;
  const listed = /^(?:Available commands are|Subcommands):\n([^]*)/m.exec(help)?.[1] ?? '';
  const options = /^(?:HTTP API|Command) Options\n([^]*)/m.exec(help)?.[1] ?? '';
  const flags = new Set([...options.matchAll(/^ {2}-([\w-]+)/gm)].map(([, name]) => name));
  const found: (readonly [string, string])[] =
    path.length === 0 ? [] : [[path.join(' '), [...flags].join(' ')]];
  for (const [, name = ''] of listed.matchAll(/^ {4}([a-z][\w-]*) {2}/gm))
    found.push(...(await flagsBelow([...path, name])));
  return found;
}

const flags = Object.fromEntries(await flagsBelow([]));
const directory = await mkdtemp(join(tmpdir(), 'grapevine-record-'));
const server = await startRealConsul({ config: currentConfig });
try {
  await server.cli(['kv', 'put', 'staging/db/host', 'one']);
  const archive = Buffer.from(await (await fetch(`${server.url}/v1/snapshot`)).arrayBuffer());
  await server.cli(['kv', 'delete', 'staging/db/host']);
  await writeCaseFiles(directory, archive);
  const results: Record<string, readonly CommandResult[]> = {};
  for (const [title, cases] of Object.entries(currentScripts)) {
    results[title] = await runCases([consulBinary()], cases, server, directory);
  }
  const recording: Recording = {
    version: consulVersion(),
    flags,
    archive: archive.toString('base64'),
    results,
  };
  await writeFile(recordingFile, `${JSON.stringify(recording, null, 2)}\n`);
} finally {
  await server.stop();
  await rm(directory, { recursive: true });
}
