import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { must } from '../../../src/kernel/assert.ts';
import type { Site } from '../../site/site.ts';
import { runCommand } from '../../support/agent-process.ts';
import type { Allowed, Survey } from './outsider.ts';

/** Adds a machine that only asks. Returns what tells what it may do at all listening ports, without credentials and with those of a host. */
export async function addOutsider(site: Site): Promise<() => Promise<readonly Allowed[]>> {
  const { namespace } = await site.network.add('outsider', 'eu');
  const { Config } = await site.ask<{ Config: { Datacenter: string } }>(site.first, 'GET /v1/agent/self');
  const { certificates } = site.installer;
  const read = (name: string): string =>
    readFileSync(must(site.hosts[0]).system.path(`${certificates?.directory}/${name}.pem`), 'utf8');
  const pair = certificates?.kind === 'machine' && { cert: read('own'), key: read('own-key') };
  const ofHost = { name: 'a host', token: site.tokens.app, ...(pair && { pair }) };
  return async () => {
    const ports = await Promise.all(
      site.all.map(async ({ name, address, system }) =>
        Array.from((await system.run('ss -Hlntu')).matchAll(/^(tcp|udp) .*?:(\d+) /gm), ([, kind, port]) => ({
          machine: name,
          address,
          port: Number(port),
          isUdp: kind === 'udp',
        })),
      ),
    );
    const survey: Survey = {
      datacenter: Config.Datacenter,
      // Without ACLs and certificates a host has no credentials for these protocols.
      callers: [{ name: 'anybody', token: '' }, ...(ofHost.token !== '' || pair ? [ofHost] : [])],
      ports: ports.flat(),
    };
    const { code, stdout, stderr } = await runCommand(
      'nsenter',
      [`--net=${namespace}`, process.execPath, 'test/packaging/installers/outsider.ts'],
      { stdin: JSON.stringify(survey), env: { NODE_COMPILE_CACHE: join(site.place, 'cache') } },
    );
    if (code !== 0) throw new Error(`the ports were not asked: ${stderr}`);
    return JSON.parse(stdout) as Allowed[];
  };
}
