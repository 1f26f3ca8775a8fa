import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { FleetProcess } from '../../support/fleet-process.ts';
import { startGateway } from '../../support/gateway-process.ts';
import { inShell } from '../../support/manual.ts';
import { patientFlags } from '../../support/patience.ts';
import { describeRealConsul, startRealConsul } from '../../support/real-consul.ts';

// A script decides from the output of real commands what is left to do.

const cwd = mkdtempSync(join(tmpdir(), 'grapevine-test-functions-'));
const stops: (() => Promise<unknown>)[] = [];
afterAll(async () => {
  for (const stop of stops.toReversed()) await stop();
  rmSync(cwd, { recursive: true });
});

function call(url: string, lines: string): Promise<string> {
  const heading = `work=$PWD; all_machines() { printf '%s\\n' 'gateway dc1 127.0.0.1 new' '# host dc1 10.0.1.3 left-out'; }
    all_machines | grep -v '^#' >machines; echo 'state running' >127.0.0.1.check
    gateways() { shift; grapevine "$@"; }; typed() { echo "[grapevine $2]"; }`;
  const script = [heading, readFileSync('bin/script-functions.sh', 'utf8'), lines].join('\n');
  return inShell(script, { cwd, env: { CONSUL_HTTP_ADDR: url } });
}

describeRealConsul('the scripts follow the phases of a migration', () => {
  test('so only undo.sh rolls a cutover back, and finish.sh waits for the command that it names', async () => {
    const consul = await startRealConsul({ config: { max_query_time: '2s' } });
    stops.push(() => consul.stop());
    const gateway = await startGateway({ config: { migration: { source: consul.url } } });
    stops.push(() => gateway.stop());
    const at = (lines: string): Promise<string> => call(gateway.url, lines);
    const check = `check_consul_is_unneeded dc1 -from=${consul.url}`;
    const flags = ['-evidence=2s', '-yes', ...patientFlags].join(' ');

    expect(await at('soon list_phases dc1; cat phases')).toBe('passthrough\npassthrough\n');
    expect(await at('serve_reads dc1')).toContain('In phase local-reads');
    await at(`grapevine migrate run -to=cutover ${flags}`);
    expect(await at('serve_reads dc1; list_phases dc1; cat phases')).toMatch(
      /no phase is changed\.\ncutover\ncutover\n$/,
    );
    expect(await at('echo y | roll_back dc1; list_phases dc1; cat phases')).toMatch(
      /a watch may still have an index.*\npassthrough\npassthrough\n$/,
    );
    await at(`grapevine migrate run -to=cutover ${flags}`);
    const remedy = /First run \[(.*)\]\.\nRun this/.exec(await at(check).catch(String))?.[1];
    await at(`echo yes | ${remedy}`);
    expect(await at(`${check}; serve_reads dc1`)).toContain('no phase is changed');
  }, 180_000);

  test('and find the hosts that have joined, and the sessions that a change has ended', async () => {
    const consul = await startRealConsul({ config: { max_query_time: '2s' } });
    stops.push(() => consul.stop());
    const gateway = await startGateway({ config: { migration: { source: consul.url } } });
    stops.push(() => gateway.stop());
    const api = new FleetClient(consul.url);
    stops.push(() => Promise.resolve(api.close()));
    const at = (lines: string): Promise<string> => call(gateway.url, `check_status() { :; }\n${lines}`);
    const nodes = [
      ['new $(touch hit)', '10.0.1.1', 'passing'],
      ['dead', '10.0.1.2', 'critical'],
      ['left-out', '10.0.1.3', 'passing'],
      ['odd', '-oProxyCommand=id', 'passing'],
      ['external', '10.0.1.4', undefined],
    ];
    for (const [Node, Address, Status] of nodes)
      await api.json('/v1/catalog/register', {
        Node,
        Address,
        Check: Status && { Name: 'grapevine-health', Status },
      });
    const found = 'soon list_phases dc1; inspect_all() { echo "inspects $*"; }; echo y | add_new_hosts dc1';
    expect(await at(found)).toMatch(
      /init"\nhost dc1 10.0.1.1 "new \$\(touch hit\)"\nTo leave.*\ninspects 10.0.1.1\n$/s,
    );

    const session = { Name: 'primary', Node: 'external', Checks: [], NodeChecks: [] };
    const { ID } = await api.json<{ ID: string }>('/v1/session/create', session);
    await at('note_sessions dc1; check_step dc1 </dev/null');
    await api.put(`/v1/session/destroy/${ID}`);
    const step = (addresses: string): Promise<string> =>
      at(`cp before sessions; check_step dc1 ${addresses} </dev/null`);
    await at('cp sessions before');
    expect(await step('10.0.1.1')).toBe('');
    for (const addresses of ['', '10.0.1.1 10.0.1.4'])
      await expect(step(addresses)).rejects.toThrow(
        /have ended.*"primary" \(\w{8}\) on external.*Go on\?.*Stopped/s,
      );
  }, 180_000);
});

test('a script that is run again keeps the group that it has made', async () => {
  const fleet = await FleetProcess.start({ regions: ['us', 'us', 'us'] });
  stops.push(() => fleet.close());
  const { url } = must(fleet.gateways[0]).agent;
  const groups = await call(url, 'make_group dc1 us 3 >first; make_group dc1 us 3; grapevine group list');
  expect(groups.match(/^us /gm)).toHaveLength(1);
});
