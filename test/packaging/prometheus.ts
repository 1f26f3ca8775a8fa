import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parse } from 'yaml';
import { projectRoot } from '../support/agent-process.ts';
import { eventually, type ReferenceFleet } from '../support/reference/fleet.ts';
import { fleetFile } from '../support/reference/grapevine.ts';

/** Runs Prometheus with the shipped job, with only its targets changed, until all are up. Returns the instances that have `series`. */
export async function scrape(fleet: ReferenceFleet, series: string): Promise<ReadonlySet<string>> {
  const { api, address } = fleet.machine('eu-1');
  await api.json('/v1/acl/policy', { Name: 'metrics', Rules: fleetFile('policies/metrics.hcl') });
  const { SecretID } = await api.json<{ SecretID: string }>('/v1/acl/token', {
    Policies: [{ Name: 'metrics' }],
  });
  const cwd = mkdtempSync(join(tmpdir(), 'grapevine-prometheus-'));
  writeFileSync(join(cwd, 'grapevine.token'), `${SecretID}\n`);
  cpSync(fleet.caFile, join(cwd, 'grapevine-ca.pem'));
  const [job] = parse(readFileSync(join(projectRoot(), 'deploy/prometheus/scrape.yml'), 'utf8')) as object[];
  const targets = fleet.servers.map(({ url }) => new URL(url).host);
  const config = {
    global: { scrape_interval: '3s' },
    scrape_configs: [{ ...job, static_configs: [{ targets }] }],
  };
  writeFileSync(join(cwd, 'prometheus.yml'), JSON.stringify(config));

  const args = [
    '--config.file=prometheus.yml',
    '--storage.tsdb.path=data',
    `--web.listen-address=${address}:9090`,
  ];
  const server = spawn('prometheus', args, { cwd, stdio: 'ignore' });
  const ask = async (path: string): Promise<unknown> =>
    ((await (await fetch(`http://${address}:9090/api/v1/${path}`)).json()) as { data: unknown }).data;
  try {
    await eventually(async () => {
      const { result } = (await ask('query?query=max_over_time(up[1h])==1')) as { result: unknown[] };
      return result.length === targets.length;
    });
    return new Set((await ask(`label/instance/values?match[]=${encodeURIComponent(series)}`)) as string[]);
  } finally {
    if (server.kill('SIGKILL')) await once(server, 'exit');
    rmSync(cwd, { recursive: true });
  }
}
