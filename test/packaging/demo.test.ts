import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { projectRoot, runCommand, type CommandResult } from '../support/agent-process.ts';
import { consulBinary, describeRealConsul } from '../support/real-consul.ts';

const demoMsMax = 600_000;

describeRealConsul('the first command of the README', () => {
  let place: string;
  let ran: CommandResult;

  beforeAll(async () => {
    place = await mkdtemp(join(tmpdir(), 'demo-test-'));
    const cwd = projectRoot();
    ran = await runCommand(process.execPath, ['--import', 'tsx', 'scripts/demo.ts'], {
      cwd,
      // With CONSUL_BIN the demo downloads nothing.
      env: {
        CONSUL_BIN: consulBinary(),
        GRAPEVINE_DEMO_SHORT: '1',
        GRAPEVINE_DEMO_OUT: place,
        TMPDIR: place,
      },
      signal: AbortSignal.timeout(demoMsMax - 5000),
    });
  }, demoMsMax);
  afterAll(async () => {
    await rm(place, { recursive: true, force: true });
  });

  // Each step checks what it says, and the first that fails ends the demo.
  test('migrates a live Consul with a held lock, survives a cut and a failover and rolls back, with one line for each step', () => {
    expect({ code: ran.code, stderr: ran.stderr }).toEqual({ code: 0, stderr: '' });
    const [steps = '', end] = ran.stdout.split('\n\n');
    expect(
      steps
        .split('\n')
        .slice(1)
        .map((line) => line.slice(0, 15).trimEnd()),
    ).toEqual(
      [
        'Setup',
        'Consul',
        'Clients',
        'Gateways',
        'Shadow',
        'Report',
        'Cutover',
        'Cut',
        'Failover',
        'Lock',
        'Rollback',
        'Nothing lost',
      ].map((title) => `✓ ${title}`),
    );
    expect(steps).toMatch(/Consul v\d.*with ACLs/);
    expect(end).toMatch(
      /^A write in us took [\d.]+ m?s with Consul, and [\d.]+ m?s after.*\n(This machine was too busy.*\n)?The report: .*report\.html\n/,
    );
  });

  test('leaves its report as JSON and as a page, without a skipped gate', () => {
    const report: unknown = JSON.parse(readFileSync(join(place, 'report.json'), 'utf8'));
    expect(report).toMatchObject({
      schema: 'readconsistency/1',
      run: { overrides: [] },
      totals: { persistent: 0 },
    });
    expect(readFileSync(join(place, 'report.html'), 'utf8')).toMatch(/^<!doctype html>/i);
  });

  test('leaves no data of its agents behind', () => {
    expect(readdirSync(place).filter((name) => name.startsWith('grapevine-demo-'))).toEqual([]);
  });
});

test(
  'where no Consul can be had, the demo says so first, and runs to its end with a gateway as the source',
  async () => {
    const place = await mkdtemp(join(tmpdir(), 'demo-test-'));
    const closedPort = 'http://127.0.0.1:9';
    const path = (process.env['PATH'] ?? '').split(':').filter((each) => !existsSync(join(each, 'consul')));
    const { code, stdout, stderr } = await runCommand(
      process.execPath,
      ['--import', 'tsx', 'scripts/demo.ts'],
      {
        cwd: projectRoot(),
        env: {
          PATH: path.join(':'),
          CONSUL_BIN: '',
          GRAPEVINE_CACHE_DIR: place,
          GRAPEVINE_DEBIAN_MIRROR: closedPort,
          GRAPEVINE_CONSUL_RELEASES: closedPort,
          GRAPEVINE_DEMO_SHORT: '1',
          GRAPEVINE_DEMO_OUT: place,
          TMPDIR: place,
        },
        signal: AbortSignal.timeout(demoMsMax - 5000),
      },
    ).finally(() => rm(place, { recursive: true, force: true }));
    expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
    expect(stdout).toMatch(/^Grapevine migrates.*\n✓ Setup +NO CONSUL CAN BE HAD.*✓ Nothing lost/s);
  },
  demoMsMax,
);
