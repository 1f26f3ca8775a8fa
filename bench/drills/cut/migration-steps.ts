import assert from 'node:assert/strict';
import { must } from '../../../src/kernel/assert.ts';
import type { Machine } from '../../../test/site/site.ts';
import { eventually } from '../../../test/support/reference/fleet.ts';
import type { Day, Step } from './day.ts';
import { inRestartOfOnlyGateway, inRestarts, inRestartsOfConsul } from './losses.ts';

export function regionFlag(name: string, machines: readonly Machine[]): string {
  return `-region ${name}=${machines.map(({ address }) => address).join()}`;
}

/** Types `migrate init`, and returns the commands that it lists with its scripts. Coordinates may show one region as two places. */
export async function init({ operator }: Day, line: string): Promise<readonly string[]> {
  return [...new Set((await operator.type(line)).match(/(?<=^ {2}\$ ).*/gm))];
}

/** The next printed command, which must match. */
export function next({ printed }: Day, expected: RegExp): string {
  const line = printed.shift() ?? '';
  assert.match(line, expected);
  return line;
}

/** The commands that the rollback types again. */
const typed = { script: '', cutover: '' };

/** The flags by which the printed commands reach separate gateways. */
export function gatewayFlags(): string {
  return typed.cutover.match(/ -(?:http-addr|ca-file|tls-server-name)[= ]\S+/g)?.join('') ?? '';
}

export const migrate: Step = {
  name: 'migrate',
  claim:
    'The first script swaps every machine, and its comparison of the reports finds nothing worse but delays and revoked tokens',
  isNeeded: true,
  mayLose: ({ isInPlace }) => ({ ...(isInPlace ? inRestartsOfConsul : inRestarts), indexes: true }),
  async run(day) {
    await untilCoordinatesShow(day);
    const flags = day.form.isInPlace
      ? []
      : (['eu', 'us'] as const).map((name) => regionFlag(name, day.gateways[name]));
    day.printed.push(...(await init(day, ['grapevine migrate init', ...flags].join(' '))));
    typed.script = next(day, /swap\.sh$/);
    await day.operator.script(typed.script, day.idleHost);
  },
};

export const cutOver: Step = {
  name: 'cutover',
  claim: 'The gateways take the writes',
  isNeeded: true,
  async run(day) {
    typed.cutover = next(day, /-to cutover/);
    await day.operator.type(typed.cutover);
  },
};

export const rollBack: Step = {
  name: 'rollback',
  claim: 'The first script leaves a cutover alone, and after a rollback Consul serves until the next cutover',
  mayLose: ({ isSmall }) => ({ ...(isSmall && inRestarts), indexes: true }),
  async run(day) {
    const { operator, form, hosts } = day;
    const { code, stdout } = await operator.terminal.script(typed.script);
    assert.deepEqual([code, stdout.includes('no phase is changed')], [0, true], stdout);
    await operator.type(typed.cutover.replace(/-to cutover( -evidence \S+)?/, '-to shadow'));
    if (form.isSmall) {
      await operator.type(`ssh ${hosts.leaders.address} sudo grapevine swap -undo`);
      await day.site.untilWritable(hosts.leaders);
      await day.expectLeaders("with Consul's agent");
      // A swap refuses while the gateway's core is full, which depends on the machine. The judge sees whatever this one loses.
      await hosts.leaders.system.run(
        `mkdir -p /etc/default; echo 'SWAP_FLAGS="-keep-node -force"' >/etc/default/grapevine-agent; systemctl start grapevine-agent`,
      );
    }
    await operator.type(typed.cutover);
  },
};

export const undo: Step = {
  name: 'undo',
  claim:
    'The third script gives every machine back to Consul with its locks, and the migration can begin again',
  // Separate gateways have clients of their own, which would lose them.
  isFor: ({ isInPlace }) => isInPlace,
  mayLose: () => ({ ...inRestartsOfConsul, indexes: true }),
  async run(day) {
    const { operator, site, clients } = day;
    await operator.script(typed.script.replace('swap.sh', 'undo.sh'));
    for (const { system } of site.all)
      await system.run(
        `systemctl is-enabled consul; systemctl show -p ExecStart consul | grep -v hcl= | grep '/consul agent'
        test "$(systemctl is-enabled grapevine-agent)" = disabled; test "$(systemctl is-active grapevine-agent)" = inactive`,
      );
    await clients.untilServed(60_000);
    await day.expectLeaders('with Consul alone');
    const checks = await site.ask<readonly { readonly CheckID: string }[]>(
      site.first,
      'GET /v1/health/state/any',
    );
    assert.deepEqual(
      checks.filter(({ CheckID }) => CheckID.startsWith('grapevine')),
      [],
    );
    await operator.script(typed.script);
    await operator.type(typed.cutover);
  },
};

export const upgrade: Step = {
  name: 'upgrade',
  claim: 'The playbook installs a new release on one machine at a time',
  isFor: ({ isInPlace, isSmall }) => isInPlace && !isSmall,
  mayLose: () => inRestarts,
  async run({ site, operator }) {
    await operator.playbook('-e server_file=$PWD/grapevine-files/grapevine-agent.hcl');
    for (const { system } of site.all) await system.run('dpkg-query -W grapevine | grep -F 99.0.0');
  },
};

export const finish: Step = {
  name: 'finish',
  claim: 'The second script turns Consul off',
  isNeeded: true,
  mayLose: ({ gateways }) => (gateways.eu === 1 ? inRestartOfOnlyGateway : inRestarts),
  async run(day) {
    await day.operator.type(next(day, /migrate finish/));
    await day.operator.script(next(day, /finish\.sh$/));
    for (const { system } of day.site.machines)
      await system.run("! ls -l /proc/[0-9]*/exe 2>/dev/null | grep -qE '/consul( .deleted.)?$'");
  },
};

/** Consul learns distances from its gossip, and stores them every 15 s. A site that is migrated has run for longer. */
async function untilCoordinatesShow({ site, operator, hosts }: Day): Promise<void> {
  await eventually(async () => {
    const { stdout } = await operator.terminal.type(
      `grapevine rtt ${must(site.servers[0]).name} ${hosts.leaders.name}`,
    );
    return Number(/rtt: ([\d.]+) ms/.exec(stdout)?.[1]) > 50;
  });
}
