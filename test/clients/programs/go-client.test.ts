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
    ['api', 189],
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
      let { failed, output } = await attempt(names, 4);
      // These tests measure time, so those that failed beside others run again alone. They get further tries only while the
      // machine is too busy to start a server within the two seconds that they allow.
      for (let tries = 0; tries < 5 && failed.length > 0; tries++) {
        console.warn(`Run again, one at a time: ${failed.join(', ')}`);
        ({ failed, output } = await attempt(failed, 1));
        if (!output.includes('api unavailable')) break;
      }
      if (failed.length > 0) throw new Error(`Failed: ${failed.join(', ')}\n${output}`);
    },
    1_800_000,
  );
});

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
