import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { must } from '../../../src/kernel/assert.ts';
import { gatewayCommand } from '../gateway-process.ts';
import type { FleetOptions, ReferenceFleet } from './fleet.ts';

/** For `prepare`: a server gets the file that `migrate init` writes, in place of those of deploy/fleet. */
export function filesOfInit(consul: ReferenceFleet): NonNullable<FleetOptions['prepare']> {
  return (machine, _, servers) => {
    if (!machine.isServer) return;
    const out = join(machine.directory, '../init');
    if (!existsSync(out)) {
      const { url, servername } = must(consul.servers[0]);
      const regions = [...Map.groupBy(servers, ({ region }) => region)].map(
        ([name, all]) => `-region=${name}=${all.map(({ address }) => address).join()}`,
      );
      const [program, ...first] = gatewayCommand();
      const flags = [
        `-http-addr=${url}`,
        `-ca-file=${consul.caFile}`,
        `-tls-server-name=${servername}`,
        `-token=${consul.tokens.root}`,
      ];
      execFileSync(program, [...first, 'migrate', 'init', `-out=${out}`, ...regions, ...flags]);
    }
    // A server that is added later gets the file of another one in its region.
    const file = [machine, ...servers.filter(({ region }) => region === machine.region)]
      .map(({ address }) => join(out, machine.datacenter, `${address}.hcl`))
      .find((each) => existsSync(each));
    for (const name of readdirSync(machine.directory))
      if (/\.(hcl|token)$/.test(name)) rmSync(join(machine.directory, name));
    machine.write('gateway.hcl', readFileSync(must(file), 'utf8'));
    // All machines share one host name and one file system here.
    const own = {
      node_name: machine.name,
      data_dir: 'data',
      bind_addr: machine.address,
      client_addr: machine.address,
    };
    machine.write('x-site.json', JSON.stringify({ ...own, acl: { tokens: { dns: consul.tokens.dns } } }));
  };
}
