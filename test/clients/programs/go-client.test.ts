import { copyFileSync, mkdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, expect, test } from '@jest/globals';
import { projectRoot, runCommand } from '../../support/agent-process.ts';
import { TestAuthority } from '../../support/certificates.ts';
import { build, buildMsMax, describeBuiltBy, programs } from './build.ts';

// The tests of Consul's Go client, unmodified. Each starts the program `consul` that it finds on PATH, which is a gateway here.

/** Tests that are not run, by what they need. */
const outOfScope = {
  'a service mesh':
    'ConfigEntries|ConfigEntry_|ConnectIntention|ConnectCAConfig|ConnectCALeaf|ConnectCARoots_list|ConnectAuthorize|' +
    'ConnectRootsWatch|ConnectLeafWatch|DiscoveryChain|GatewayServices|HealthIngress|SidecarService|VirtualIP',
  'cluster peering': 'API_Peering|RawV2ExportedServices',
  'a Raft to change': 'RaftRemovePeer|RaftLeaderTransfer|Autopilot(GetSet|CAS)Configuration',
  "Go's profiles": 'API_Debug',
  "files of Consul's repository, and no server": 'SetupTLSConfig',
};

/**
 * Tests that fail on a busy machine whatever the server does, by the time limit in their code. Each may run once more, alone. No
 * other failure is retried, so that a race in the gateway cannot pass.
 */
const unsteady: Readonly<Record<string, string>> = {
  TestAPI_LockOneShot: 'a wait of 250 ms must end within 500 ms',
  TestAPI_LockMonitorRetry: 'it sleeps 1.25 s for retries that come every 250 ms',
  TestAPI_SemaphoreMonitorRetry: 'it sleeps 1.25 s for retries that come every 250 ms',
};

/** Every test gives its server two seconds to start. One that fails for that has not sent a request yet. */
const slowStart = 'api unavailable';

const api = 'github.com/hashicorp/consul/api';

describeBuiltBy('go', "Consul's Go client", (directory) => {
  const cwd = join(directory, 'api');

  beforeAll(async () => {
    await build(join(programs, 'go'), 'go', 'test', '-vet=off', '-c', '-o', `${cwd}/`, api, `${api}/watch`);
    symlinkSync(join(projectRoot(), 'dist/bin/grapevine.js'), join(directory, 'consul'));
    writeCertificates(join(directory, 'test/client_certs'));
  }, buildMsMax);

  const run = async (suite: string, ...flags: readonly string[]): Promise<string> => {
    // One test registers a Docker check, which must not reach the machine's Docker.
    const env = { PATH: `${directory}:${process.env['PATH']}`, DOCKER_HOST: `unix://${directory}/docker` };
    const { stdout, stderr } = await runCommand(join(cwd, `${suite}.test`), flags, { cwd, env });
    return stdout + stderr;
  };

  test.each([
    ['api', 190],
    ['watch', 22],
  ])(
    'passes its own tests of the package %s, %i of them',
    async (suite, count) => {
      const excluded = new RegExp(Object.values(outOfScope).join('|'));
      const names = (await run(suite, '-test.list=^Test'))
        .trim()
        .split('\n')
        .filter((name) => !excluded.test(name));
      expect(names).toHaveLength(count);
      const attempt = async (wanted: readonly string[], atOnce: number) => {
        const flags = ['-test.v', '-test.timeout=15m', `-test.parallel=${atOnce}`];
        const output = await run(suite, ...flags, `-test.run=^(${wanted.join('|')})$`);
        return { output, failed: wanted.filter((name) => !output.includes(`--- PASS: ${name} (`)) };
      };
      const { failed, output } = await attempt(names, 4);
      const causeOf = (name: string): string | undefined =>
        unsteady[name] ??
        (outputOf(name, output).includes(slowStart) ? 'its server started late' : undefined);
      const wrong = failed.filter((name) => causeOf(name) === undefined);
      if (wrong.length > 0) throw new Error(`Failed: ${wrong.join(', ')}\n${output}`);
      if (failed.length === 0) return;
      console.warn(`Run again, alone:\n${failed.map((name) => `${name}: ${causeOf(name)}`).join('\n')}`);
      const again = await attempt(failed, 1);
      if (again.failed.length > 0)
        throw new Error(`Failed twice: ${again.failed.join(', ')}\n${again.output}`);
    },
    1_800_000,
  );
});

/** What one test and its subtests printed. Go names the test whenever the output changes to another. */
function outputOf(name: string, output: string): string {
  const parts = output.split(/^=== (?:RUN|CONT|NAME) +/m);
  return parts.filter((part) => part.split(/[/\s]/, 1)[0] === name).join('');
}

/** The tests of HTTPS read certificates of Consul's repository, which the module does not have. */
function writeCertificates(directory: string): void {
  mkdirSync(directory, { recursive: true });
  const authority = new TestAuthority();
  copyFileSync(authority.caFile, join(directory, 'rootca.crt'));
  for (const name of ['server', 'client']) {
    const { certFile, keyFile } = authority.issue(name, 'consul.test');
    copyFileSync(certFile, join(directory, `${name}.crt`));
    copyFileSync(keyFile, join(directory, `${name}.key`));
  }
  authority.remove();
}
