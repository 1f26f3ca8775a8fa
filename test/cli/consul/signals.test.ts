import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import { RunningCommand } from '../../clients/support/running-command.ts';
import { runCommand, type AgentProcess } from '../../support/agent-process.ts';
import { freeze } from '../../support/freeze.ts';
import { gatewayCommand, startGateway } from '../../support/gateway-process.ts';
import { describeRealConsul, startRealConsul } from '../../support/real-consul.ts';
import { until } from '../../support/until.ts';
import { sameServer, type Program } from './support.ts';

/** Ends at the first signal, and prints which it was. */
const child =
  'end() { trap "" INT TERM; echo got $1; exit 0; }; trap "end INT" INT; trap "end TERM" TERM; ' +
  'echo started; while :; do sleep 0.1; done';

describeRealConsul('the commands that lock and watch run get the signals that they get from Consul', () => {
  const place = sameServer();

  const running: RunningCommand[] = [];

  afterEach(() => Promise.all(running.splice(0).map((command) => command.end())));

  const start = (program: Program, ...args: readonly string[]): RunningCommand => {
    const [command, ...before] = program;
    const started = new RunningCommand(command, [...before, ...args], place.env);
    running.push(started);
    return started;
  };

  const started = async (program: Program, ...args: readonly string[]): Promise<RunningCommand> => {
    const command = start(program, ...args);
    await command.untilPrinted('started');
    return command;
  };

  test.each(['SIGINT', 'SIGTERM'] as const)('lock, %s', async (signal) => {
    const outcomes = [];
    for (const program of [place.consul, place.own]) {
      const command = await started(program, 'lock', 'locks/signal', child);
      command.signal(signal);
      const code = await command.exited();
      // Consul's lock sends SIGTERM after SIGINT, and either may be the first to arrive.
      outcomes.push({ code, stdout: command.stdout.replace('INT', 'TERM') });
    }
    expect(outcomes[1]).toEqual(outcomes[0]);
  });

  // Consul's watch may end before it has passed the signal on, so there is nothing to compare with.
  test.each(['SIGINT', 'SIGTERM'] as const)('watch, %s', async (signal) => {
    const command = await started(place.own, 'watch', '-type=nodes', child);
    command.signal(signal);
    expect(await command.exited()).toBe(0);
    expect(command.stdout).toBe(`started\ngot ${signal.slice(3)}\n`);
  });

  test.each([1, 2])('a lock for %i holders keeps others out, whichever program holds it', async (holders) => {
    const n = `-n=${holders}`;
    const held = [await started(place.consul, 'lock', n, 'locks/shared', child)];
    if (holders === 2) held.push(await started(place.own, 'lock', n, 'locks/shared', child));
    const args = ['lock', n, '-try=1s', 'locks/shared', 'echo never'];
    for (const program of [place.consul, place.own]) {
      const outcome = await place.run(program, { args });
      expect(outcome).toEqual({
        code: 1,
        stdout: '',
        stderr: 'Shutdown triggered or timeout during lock acquisition\n',
      });
    }
    for (const command of held) {
      command.signal('SIGTERM');
      await command.exited();
    }
    expect(
      await place.run(place.own, { args: ['lock', n, '-try=30s', 'locks/shared', 'echo free'] }),
    ).toMatchObject({
      code: 0,
      stdout: 'free\n',
    });
  });

  test('a lock that somebody takes away ends its command', async () => {
    for (const program of [place.consul, place.own]) {
      const command = await started(program, 'lock', 'locks/lost', child);
      await place.run(place.consul, { args: ['kv', 'delete', 'locks/lost/.lock'] });
      await command.untilPrinted('got TERM');
      expect(await command.exited()).toBe(0);
    }
  });

  test('a watch runs its command again after every change', async () => {
    for (const program of [place.consul, place.own]) {
      await place.run(place.consul, { args: ['kv', 'put', 'watched', 'one'] });
      const command = start(program, 'watch', '-type=key', '-key=watched', 'trap "" TERM; cat');
      await command.untilPrinted('"Value":"b25l"');
      await place.run(place.consul, { args: ['kv', 'put', 'watched', 'two'] });
      await command.untilPrinted('"Value":"dHdv"');
      command.signal('SIGTERM');
      expect(await command.exited()).toBe(0);
    }
  });
});

describeRealConsul('a gateway whose Consul has stopped responding', () => {
  let consul: AgentProcess;
  let gateway: AgentProcess;
  beforeAll(async () => {
    consul = await startRealConsul();
    // A stop that waited for its requests to Consul would outlast the test.
    const migration = { source: consul.url, limits: { timeout: '1h' } };
    gateway = await startGateway({ config: { log_level: 'info', migration } });
  });
  afterAll(async () => {
    await consul.kill();
    await Promise.all([gateway.stop(), consul.stop()]);
  });

  test('ends with 0 at SIGTERM during a rehearsal and a dual write', async () => {
    const [program, ...before] = gatewayCommand();
    const run = [...before, 'migrate', 'run', '-to', 'dual', `-http-addr=${gateway.url}`];
    expect(await runCommand(program, run)).toMatchObject({ code: 0 });
    const put = (path: string): Promise<unknown> =>
      fetch(`${gateway.url}/v1/${path}`, { method: 'PUT', body: '{}' }).catch(() => undefined);
    const rehearsal = put('grapevine/migration/rehearse');
    await until(() => gateway.output().includes('prefix=_gw/rehearsal/ from=passthrough to=mirror'));
    await freeze(consul.pid);
    const write = put('kv/a');
    await fetch(`${gateway.url}/v1/grapevine/ready`);
    process.kill(gateway.pid, 'SIGTERM');
    expect(await gateway.exited()).toBe(0);
    await Promise.all([rehearsal, write]);
  });
});
