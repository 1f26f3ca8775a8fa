import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { must } from '../../../src/kernel/assert.ts';
import type { Machine } from '../../../test/site/site.ts';
import { commandsOf } from '../../../test/support/manual.ts';
import { eventually } from '../../../test/support/reference/fleet.ts';
import type { Day, Step } from './day.ts';
import type { Form } from './forms.ts';
import { requestsWith } from './losses.ts';
import { linkMbit } from './region-steps.ts';

const isWholeInPlace = ({ isInPlace, isSmall }: Form): boolean => isInPlace && !isSmall;

async function type({ operator }: Day, at: Machine, lines: string): Promise<string> {
  operator.report(`${at.name}$ ${lines.trim().replaceAll('\n', '; ')}`);
  const { code, stdout, stderr } = await operator.terminal.shell(at, lines.replaceAll('sudo ', ''));
  assert.equal(code, 0, stdout + stderr);
  return stdout;
}

export const replaceServer: Step = {
  name: 'replace-server',
  claim: 'A server in eu dies, and a machine that never had Consul takes its seat',
  isFor: isWholeInPlace,
  mayLose: () => requestsWith(/./),
  async run(day) {
    const { site, clients } = day;
    const dead = must(site.servers.pop());
    await site.saveLogs([dead]);
    clients.seen.harmed.add(dead);
    await dead.system.crash();
    const added = await site.add('server-4', 'server');
    await type(day, added, `cd /var/cache\n${commandsOf('after-the-migration', 'dpkg -i grapevine-')}`);
    const ownFile = '/etc/grapevine-agent.hcl';
    site.configure(added);
    added.system.write('etc/consul.d/consul.hcl', 'data_dir = "/opt/consul"\n');
    added.system.write(ownFile, readFileSync(site.first.system.path(ownFile)), 0o600);
    await type(day, added, commandsOf('after-the-migration', 'enable --now consul'));
    const check = commandsOf('replace-a-server', 'group list');
    await site.until('the new server in its group, and nothing that needs attention', async () => {
      const { code, stdout } = await day.operator.terminal.shell(site.first, check);
      assert.ok(code === 0 && stdout.includes(added.name), stdout);
      const groups = await site.ask<{ FailureTolerance: number }[]>(site.first, 'GET /v1/grapevine/groups');
      return groups.every(({ FailureTolerance }) => FailureTolerance === 1);
    });
  },
};

export const restore: Step = {
  name: 'restore',
  claim: 'All servers lose their disks, wait for the operator, and get every write back from the backup',
  isFor: isWholeInPlace,
  async run(day) {
    const { site, gateways, clients, wan } = day;
    const { first } = site;
    // A restore ends all sessions, and loses what was written after the backup.
    await day.audit();
    // Until now no standby of these programs has had to take over without Consul.
    await Promise.all(day.local.map((each) => each.switchOver()));
    const keysAt = ({ api }: Machine): Promise<string[]> => api.json('/v1/kv/?keys&stale');
    const imported = (await keysAt(first)).filter((key) => key.startsWith('import/'));
    const archives = '/var/lib/grapevine-snapshots';
    await first.system.run(`echo CONSUL_HTTP_TOKEN=${site.tokens.root} >/etc/grapevine.d/snapshot.env
      ${commandsOf('backup-and-restore', 'grapevine-snapshot.timer')}
      systemctl start grapevine-snapshot; cp ${archives}/$(ls ${archives} | tail -n 1) /root/grapevine.tgz`);
    const onAll = (lines: (unit: string, data: string) => string): Promise<unknown> =>
      Promise.all([
        ...gateways.eu.map(({ system }) => system.run(lines('consul', '/var/lib/grapevine-agent'))),
        ...gateways.us.map(({ system }) => system.run(lines('grapevine', '/var/lib/grapevine'))),
      ]);
    await onAll((unit, data) => `systemctl kill -s KILL ${unit}; systemctl stop ${unit}; rm -r ${data}`);
    await onAll((unit) => `systemctl start --no-block ${unit}`);
    await eventually(async () =>
      (await first.system.run('journalctl -u consul -n 20')).includes('swap -found'),
    );
    await assert.rejects(first.api.get('/v1/kv/up'), /ECONNREFUSED/);
    await type(day, first, commandsOf('backup-and-restore', 'swap -found'));
    await eventually(async () => (await first.api.get('/v1/status/leader')).status === 200);
    // The site has a management token in Consul's files, which the manual puts in place of the first line.
    const [, wait = '', restoring = ''] = commandsOf('backup-and-restore', 'acl bootstrap').split('\n');
    await type(day, first, `timeout 180 sh -c '${wait}'`);
    const bytes = Number(await first.system.run('gzip -dc /root/grapevine.tgz | wc -c'));
    const [bytesBefore, startMs] = [await wan.bytesIntoUs(), performance.now()];
    day.operator.report(await type(day, first, `cd /root; ${restoring}`));
    // The imports need over 20 s for the link, and the ledger's keys may come before them or after them.
    for (const gateway of gateways.us)
      await eventually(async () => {
        const copied = new Set(await keysAt(gateway));
        return imported.every((key) => copied.has(key));
      });
    await clients.auditWrites([...gateways.eu, ...gateways.us]);
    const times = ((await wan.bytesIntoUs()) - bytesBefore) / bytes;
    const seconds = Math.round((performance.now() - startMs) / 1000);
    day.operator.report(
      `The restore of ${Math.round(bytes / 1e6)} MB crossed ${linkMbit} Mbit/s in ${seconds} s, ${times.toFixed(2)} times.`,
    );
    assert.deepEqual(clients.seen.wrong, []);
    for (const machine of site.all) await site.untilWritable(machine);
  },
};
