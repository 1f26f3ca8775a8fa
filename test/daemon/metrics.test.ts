import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { metricText } from '../../compat/agent/metric-texts/all.ts';
import { migrationTexts } from '../../compat/agent/metric-texts/migration.ts';
import { type AgentProcess, projectRoot } from '../support/agent-process.ts';
import { startGateway } from '../support/gateway-process.ts';
import { describeRealConsul, startRealConsul } from '../support/real-consul.ts';

const telemetry = { prometheus_retention_time: '1h' };

interface Family {
  readonly type: string;
  readonly help: string;
  readonly values: readonly string[];
}

async function families(gateway: AgentProcess): Promise<ReadonlyMap<string, Family>> {
  const answer = await fetch(`${gateway.url}/v1/agent/metrics?format=prometheus`);
  const found = new Map<string, Family>();
  for (const part of (await answer.text()).split(/^(?=# HELP )/m)) {
    const [, name = '', help = '', type = '', values = ''] =
      /^# HELP (\S+) (.*)\n# TYPE \S+ (\w+)\n([^]*)$/.exec(part) ?? [];
    if (/^(consul|grapevine)_/.test(name)) found.set(name, { type, help, values: values.trim().split('\n') });
  }
  return found;
}

const kindOf = { gauge: 'gauge', counter: 'counter', summary: 'sample' } as const;

/** `grapevine.gossip.lan_accepts` of `grapevine_gossip_lan_accepts`: dots and underscores look alike there. */
const textOf = (name: string, dotted: readonly string[]) =>
  dotted.find((each) => each.replaceAll(/[^a-z0-9]/g, '_') === name.replace(/^consul_/, ''));

test('every metric of a gateway says what it is, under its kind', async () => {
  const gateway = await startGateway({ config: { telemetry } });
  try {
    const docs = readFileSync(join(projectRoot(), 'docs/metrics.md'), 'utf8');
    const namesIn = (text: string, pattern: RegExp) =>
      [...text.matchAll(pattern)].map(([, name = '']) => name);
    const ofGossip = namesIn(/^## Of gossip$[^#]+/m.exec(docs)?.[0] ?? '', /`(\w+)`/g);
    const dotted = [
      ...namesIn(docs, /`([\w.-]+)`/g),
      ...ofGossip
        .flatMap((name) => [name, name.replace('lan_', 'wan_')])
        .map((name) => `grapevine.gossip.${name}`),
    ];
    const shown = await families(gateway);
    expect(shown.size).toBeGreaterThan(100);
    for (const [name, { type, help }] of shown) {
      // consul-metrics.test.ts has these parts of `api.http`.
      if (/^consul_api_http_(count|sum)$/.test(name)) continue;
      const text = metricText(textOf(name, dotted) ?? name);
      expect({ name, kind: kindOf[type as keyof typeof kindOf], help }).toEqual({
        name,
        kind: text?.kind,
        help: text?.help,
      });
    }
    // Levels, which fall.
    expect(shown.get('grapevine_gossip_lan_streams_open')?.type).toBe('gauge');
    expect(shown.get('grapevine_gossip_swim_queue')?.type).toBe('gauge');
  } finally {
    await gateway.stop();
  }
});

test('every metric that the code of a migration counts has a text of its kind, and no text is left over', () => {
  const root = join(projectRoot(), 'migration');
  const counted = new Map<string, string>();
  for (const file of readdirSync(root, { recursive: true, encoding: 'utf8' })) {
    if (!file.endsWith('.ts')) continue;
    const code = readFileSync(join(root, file), 'utf8');
    for (const [, kind = '', name = ''] of code.matchAll(
      /\b(counter|gauges?|histogram|fact)\(\s*'([\w.]+)'/g,
    )) {
      const named = { counter: 'counter', histogram: 'sample' }[kind] ?? 'gauge';
      if (name.includes('.')) counted.set(`grapevine.migration.${name}`, named);
    }
  }
  const texts = Object.entries(migrationTexts).map(([name, { kind }]) => [name, kind]);
  expect(Object.fromEntries(counted)).toEqual(Object.fromEntries(texts));
});

describeRealConsul('a gateway that migrates', () => {
  test('shows phase, lag, repairs and gates of each rule', async () => {
    const consul = await startRealConsul();
    const gateway = await startGateway({ config: { telemetry, migration: { source: consul.url } } });
    try {
      const order = await fetch(`${gateway.url}/v1/grapevine/migration/step`, {
        method: 'PUT',
        body: JSON.stringify({ prefix: 'app/', phase: 'mirror' }),
      });
      expect(await order.text()).toContain('"result":"done"');
      const until = async (name: string, pattern: RegExp): Promise<void> => {
        const late = AbortSignal.timeout(60_000);
        for (;;) {
          const values = (await families(gateway)).get(`grapevine_migration_rule_${name}`)?.values ?? [];
          if (values.some((value) => pattern.test(value))) return;
          late.throwIfAborted();
          await new Promise((resolve) => setTimeout(resolve, 500));
        }
      };
      await until('phase', /^\w+\{kind="kv",prefix="app\/",phase="mirror"\} 1$/);
      await until('lag_ms', /^\w+\{kind="kv",prefix="app\/"\} \d/);
      await until('repairs', /^\w+\{kind="kv",prefix="app\/"\} 0$/);
      await until('gate', /^\w+\{kind="kv",prefix="app\/",to="dual",gate="[\w-]+"\} 1$/);
    } finally {
      await Promise.all([gateway.stop(), consul.stop()]);
    }
  });
});
