import { afterAll, expect, test } from '@jest/globals';
import { runCommand, type AgentProcess } from '../../support/agent-process.ts';
import { gatewayCommand, startGateway } from '../../support/gateway-process.ts';

const started: AgentProcess[] = [];
afterAll(async () => {
  for (const each of started.toReversed()) await each.stop();
});

// A gateway stands in for Consul, as in the demo without Consul. Its index follows the clock, so each write passes the fleet's index.
test("a rehearsal does not abort when Consul's index passes the fleet's during the write pause", async () => {
  const source = await startGateway();
  started.push(source);
  const gateway = await startGateway({ config: { migration: { source: source.url } } });
  started.push(gateway);
  const [program, ...first] = gatewayCommand();
  const migrate = (...args: string[]) =>
    runCommand(program, [...first, 'migrate', ...args, `-http-addr=${gateway.url}`]);
  expect(await migrate('run', 'app/', '-to=dual')).toMatchObject({ code: 0 });

  const done = new AbortController();
  const write = async (): Promise<void> => {
    for (let i = 0; !done.signal.aborted; i++)
      await (await fetch(`${gateway.url}/v1/kv/app/a`, { method: 'PUT', body: String(i) })).text();
  };
  const [rehearsal] = await Promise.all([migrate('rehearse').finally(() => done.abort()), write()]);
  expect(Number(await (await fetch(`${source.url}/v1/kv/app/a?raw`)).text())).toBeGreaterThan(0);
  expect(gateway.output()).not.toMatch(/would start over|a gate was skipped/);
  expect([rehearsal.code, rehearsal.stdout + rehearsal.stderr]).toEqual([
    0,
    expect.stringContaining('Went well'),
  ]);
});

test("a rehearsal does not depend on the site's limit for write pauses, which `run -hold` may exceed", async () => {
  const source = await startGateway();
  started.push(source);
  // No step fits into that time.
  const gateway = await startGateway({
    config: { migration: { source: source.url, limits: { hold: '100ms' } } },
  });
  started.push(gateway);
  const [program, ...first] = gatewayCommand();
  const migrate = (...args: string[]) =>
    runCommand(program, [...first, 'migrate', ...args, `-http-addr=${gateway.url}`]);
  expect(await migrate('run', 'app/', '-to=mirror')).toMatchObject({ code: 0 });
  expect(await migrate('rehearse')).toMatchObject({ code: 0, stdout: expect.stringContaining('Went well') });
});
