import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import type { StepReport } from '../../../migration/steps/step-coordinator.ts';
import { must } from '../../../src/kernel/assert.ts';
import { commandsIn } from '../../../test/support/printed-commands.ts';
import { eventually } from '../../../test/support/reference/fleet.ts';
import { datacenters, FederationClients } from './federation-clients.ts';
import { Operator } from '../../../test/site/operator.ts';
import type { Machine, Site } from '../../../test/site/site.ts';
import type { Wan } from './wan.ts';

/** dc1 has three servers and a host. dc2 does not replicate tokens. The server of dc3 is behind a translation of addresses. */
export interface Day {
  readonly wan: Wan;
  readonly site: Site;
  readonly operator: Operator;
  readonly clients: FederationClients;
  /** The commands that `migrate init` has printed, each with the datacenter that it is for. */
  readonly printed: { readonly line: string; readonly datacenter: string }[];
}

export async function startFederation(wan: Wan, site: Site): Promise<Day> {
  await site.start();
  await Promise.all([
    site.addDatacenter('dc2', 'us', () => ({ acl: { enable_token_replication: false } })),
    site.addDatacenter('dc3', 'ap', ({ address }) => {
      const outer = wan.translate('ap', address);
      // As the runbook says.
      must(site.servers[0]).system.write('root/.ssh/config', `Host ${address}\nHostName ${outer}\n`);
      return { advertise_addr_wan: outer };
    }),
  ]);
  const clients = new FederationClients(site);
  await clients.start();
  return { wan, site, clients, operator: new Operator(site, { flagsOfRun: [] }), printed: [] };
}

const serverOf = ({ site }: Day, datacenter: string): Machine => must(site.serversOf(datacenter)[0]);

/** A line with `ssh` is typed on the machine that has the files. */
function type(day: Day, datacenter: string, line: string): Promise<string> {
  return day.operator.type(line, line.startsWith('ssh') ? undefined : serverOf(day, datacenter));
}

/** Types the printed lines that match, in their order. Returns the output of the last one. */
async function follow(day: Day, pattern: RegExp, only = datacenters): Promise<string> {
  let said = '';
  for (const { line, datacenter } of day.printed)
    if (only.includes(datacenter) && pattern.test(line)) said = await type(day, datacenter, line);
  return said;
}

async function expectRefused(day: Day, datacenter: string, line: string, why: RegExp): Promise<void> {
  const { code, stdout, stderr } = await day.operator.terminal.type(line, serverOf(day, datacenter));
  assert.match(stdout + stderr, why);
  assert.notEqual(code, 0);
}

/** Fails if the report of a datacenter in `shadow` has found a wrong response, which a new window would discard. */
async function expectNoFindings(day: Day, datacenter: string): Promise<void> {
  const order = { prefix: '', phase: 'local-reads', dryRun: true };
  const request = 'PUT /v1/grapevine/migration/step';
  const { gates } = await day.site.ask<StepReport>(serverOf(day, datacenter), request, order);
  const judged = gates.filter(({ name }) => /^report-(persistent|sessions|access|responses)$/.test(name));
  assert.notDeepEqual(judged, []);
  assert.deepEqual(
    judged.filter(({ state }) => state === 'red'),
    [],
  );
}

async function expectGateways({ site }: Day, expected: readonly string[]): Promise<void> {
  for (const { api, name, datacenter } of site.servers)
    assert.equal((await api.get('/v1/grapevine/ready')).status !== 404, expected.includes(datacenter), name);
}

/** Each step goes on from the one before. */
export const steps: Readonly<Record<string, (day: Day) => Promise<void>>> = {
  async 'One `migrate init` writes the files of all, and a run elsewhere makes no second gossip key'(day) {
    const said = await day.operator.type('grapevine migrate init');
    assert.match(said, /port 8311 within a datacenter, and on port 8312/);
    for (const step of said.split(/^\d+\. /m).slice(1))
      for (const line of commandsIn(step)) {
        const machine = day.site.machines.find(({ address }) =>
          line.replace(' -T ', ' ').startsWith(`ssh ${address} `),
        );
        day.printed.push({ line, datacenter: must(machine?.datacenter ?? /dc\d/.exec(step)?.[0]) });
      }
    const finishing = day.printed.flatMap(({ line, datacenter }) =>
      line.includes('finish') ? datacenter : [],
    );
    assert.deepEqual(finishing, datacenters);

    await expectRefused(
      day,
      'dc2',
      'grapevine migrate init',
      /copy server-1:\/root\/grapevine-files\/gossip.key/,
    );
    const [first, second] = [serverOf(day, 'dc1').system, serverOf(day, 'dc2').system];
    second.copy(first.path('root/grapevine-files/gossip.key'), 'root/grapevine-files/gossip.key');
    await day.operator.terminal.type('grapevine migrate init', serverOf(day, 'dc2'));
    for (const name of datacenters) {
      const file = `root/grapevine-files/${name}/grapevine-agent.hcl`;
      const [one, other] = [first, second].map((each) =>
        readFileSync(each.path(file), 'utf8').replace(/ bypass_window = "10s",/, ''),
      );
      assert.equal(other, one);
    }
  },

  async 'A closed port is found before any port is taken'(day) {
    await follow(day, /install|start grapevine-agent/, ['dc3']);
    const open = day.wan.closePort('us', 8312, 'drop');
    await expectRefused(day, 'dc3', 'grapevine swap -take-ports', /cannot reach \S+:8312 \(dc2\)/);
    open();
    await expectGateways(day, []);
  },

  async 'A datacenter serves reads before the others have gateways, and after an undo it works as before'(
    day,
  ) {
    await follow(day, /-take-ports/, ['dc3']);
    await type(day, 'dc3', 'grapevine migrate run -to local-reads');
    await day.clients.expectFederated('with dc3 in local-reads', { afterLoneRestart: true });
    await type(day, 'dc3', 'grapevine migrate run -to passthrough');
    await type(day, 'dc3', `ssh ${serverOf(day, 'dc3').address} sudo grapevine swap -undo -force`);
    await expectGateways(day, []);
    await day.clients.expectFederated('after the undo of dc3', { afterLoneRestart: true });
  },

  async 'The first script swaps the primary, and stops at a refusal. The playbook swaps dc2, and the script dc3'(
    day,
  ) {
    // A firewall that rejects is found too, since dc3 has a gateway.
    const open = day.wan.closePort('eu', 8312, 'reject');
    const { code, stdout } = await day.operator.terminal.script('grapevine-files/swap.sh dc1');
    assert.match(stdout, /connections to \S+ \(dc3\) are refused[^]*Stopped: /);
    assert.equal(code, 1);
    await expectGateways(day, []);
    open();
    await day.clients.whileIndexesChange(() => day.operator.script('grapevine-files/swap.sh dc1'));
    await expectGateways(day, ['dc1']);
    // The files of dc2 have no token for a snapshot, and only the scripts pass the operator's. The swap asks for this one.
    assert.equal((await serverOf(day, 'dc2').api.get('/v1/snapshot')).status, 200);
    await day.operator.playbook(
      `-e server_file=$PWD/grapevine-files --limit ${serverOf(day, 'dc2').address}`,
    );
    await day.operator.script('grapevine-files/swap.sh dc3');
    await type(day, 'dc3', 'grapevine migrate run -to passthrough');
    await expectGateways(day, datacenters);
    await day.clients.expectFederated('with dc1 in local-reads and the others in passthrough', {
      afterLoneRestart: true,
    });
  },

  async 'The datacenters work together in different phases, and through a rollback'(day) {
    await follow(day, /-to cutover/, ['dc2']);
    await type(day, 'dc3', 'grapevine migrate run -to mirror');
    await day.clients.expectFederated('with dc2 in cutover and dc3 in mirror');
    await type(day, 'dc2', 'grapevine migrate run -to dual');
    await type(day, 'dc3', 'grapevine migrate run -to shadow');
    await expectNoFindings(day, 'dc3');
    await day.clients.expectFederated('after the rollback of dc2 to dual, with dc3 in shadow');
    await follow(day, /-to cutover/);
    await day.clients.expectFederated('with all in cutover');
  },

  async 'After the `finish` of the primary no secondary rolls back, and Consul is kept for them'(day) {
    const { clients } = day;
    const token = await clients.createToken();
    const said = [await follow(day, /finish/, ['dc1'])];
    const refused = await serverOf(day, 'dc2').api.ask('DELETE', `/v1/acl/token/${token.AccessorID}`);
    assert.match(refused.text, /Run "grapevine migrate finish" in dc2/);
    await clients.revoke(token);
    await clients.expectRevoked('dc1');
    await expectRefused(
      day,
      'dc3',
      'grapevine migrate run -to local-reads -yes',
      /dc1 has imported the ACLs/,
    );
    said.push(await follow(day, /finish/, ['dc2']));
    await clients.expectRevoked('dc2');
    for (const each of said) {
      assert.match(each, /Keep Consul running, since .*dc3 may still need it/);
      assert.doesNotMatch(each, /sudo grapevine swap -finish|Consul can be turned off/);
    }
    const early = day.operator.terminal.playbook('-e finish=true --limit consul_servers');
    await expectRefused(day, 'dc1', early, /Consul may still be needed/);
    assert.match(
      (await day.operator.terminal.script('grapevine-files/finish.sh')).stdout,
      /still needs Consul[^]*Stopped: /,
    );
    for (const { system } of day.site.servers) await system.run('systemctl is-active grapevine-consul');
  },

  async 'The last `finish` turns Consul off in all datacenters'(day) {
    const last = commandsIn(await follow(day, /finish/, ['dc3'])).filter((line) => line.startsWith('ssh'));
    assert.equal(last.length, day.site.servers.length);
    assert.match(
      await day.operator.script('grapevine-files/finish.sh dc2 dc3'),
      /acl token delete -accessor-id=/,
    );
    // The playbook makes the same steps on the other machines.
    await day.operator.playbook('-e finish=true');
    for (const { system } of day.site.machines)
      await system.run('test -e /etc/grapevine-finished; systemctl is-active consul');
    for (const { system } of day.site.servers) await system.run('! systemctl is-active grapevine-consul');
    await day.clients.expectFederated('without Consul');
  },

  async 'Discovery and DNS of the other datacenters survive a cut'(day) {
    await follow(day, / share | follow /);
    await eventually(async () => {
      const { Copies } = await serverOf(day, 'dc2').api.json<{ Copies: { Rows: number }[] }>(
        '/v1/grapevine/status',
      );
      return Copies.filter(({ Rows }) => Rows > 0).length === 3;
    });
    await day.wan.cut();
    for (const endMs = performance.now() + 30_000; performance.now() < endMs; await delay(500))
      for (const name of datacenters) await day.clients.expectDiscovery(name);
    assert.equal(
      (await serverOf(day, 'dc2').api.put('/v1/kv/up?dc=dc1')).status,
      500,
      'a write across the cut',
    );
    await day.wan.heal();
    await day.clients.expectFederated('after dc2 was cut off for 30 s');
    console.log(
      `\`migrate init\` has printed ${day.printed.length} commands. ${day.operator.typed} were typed, with the undo, the rollbacks and the playbook.`,
    );
  },
};
