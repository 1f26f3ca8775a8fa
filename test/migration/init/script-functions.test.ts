import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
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
  const heading =
    'work=$PWD; echo "gateway dc1 127.0.0.1 new" >machines; gateways() { shift; grapevine "$@"; }';
  const script = [heading, readFileSync('bin/script-functions.sh', 'utf8'), lines].join('\n');
  return inShell(script, { cwd, env: { CONSUL_HTTP_ADDR: url } });
}

describeRealConsul('the scripts follow the phases of a migration', () => {
  test('so the first one rolls no cutover back, and the second one waits for `finish`', async () => {
    const consul = await startRealConsul({ config: { max_query_time: '2s' } });
    stops.push(() => consul.stop());
    const gateway = await startGateway({ config: { migration: { source: consul.url } } });
    stops.push(() => gateway.stop());
    const at = (lines: string): Promise<string> => call(gateway.url, lines);
    const check = `check_consul_is_unneeded -from=${consul.url}`;
    const flags = ['-evidence=2s', '-yes', ...patientFlags].join(' ');

    expect(await at('soon list_phases dc1; cat phases')).toBe('passthrough\npassthrough\n');
    expect(await at('serve_reads dc1')).toContain('In phase local-reads');
    await at(`grapevine migrate run -to=cutover ${flags}`);
    expect(await at('serve_reads dc1; list_phases dc1; cat phases')).toMatch(
      /no phase is changed\.\ncutover\ncutover\n$/,
    );
    await expect(at(check)).rejects.toThrow('run "grapevine migrate finish" first.\nRun this');
    await at(`grapevine migrate finish -yes -from=${consul.url}`);
    expect(await at(`${check}; serve_reads dc1`)).toContain('no phase is changed');
  });
});

test('a script that is run again keeps the group that it has made', async () => {
  const fleet = await FleetProcess.start({ regions: ['us', 'us', 'us'] });
  stops.push(() => fleet.close());
  const { url } = must(fleet.gateways[0]).agent;
  const groups = await call(url, 'make_group dc1 us 3 >first; make_group dc1 us 3; grapevine group list');
  expect(groups.match(/^us /gm)).toHaveLength(1);
});
