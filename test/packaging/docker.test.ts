import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import { projectRoot, runCommand, type CommandResult } from '../support/agent-process.ts';
import { startBrowser } from '../support/browser.ts';
import { describeNeeding } from '../support/tools.ts';
import { until } from '../support/until.ts';
import { composeText } from './docker-files.ts';

// The unchanged Dockerfile and docker-compose.yml in the engine of DOCKER_HOST, whose published ports must be on 127.0.0.1.
// It replaces the image grapevine:local, and takes the ports of the Compose file. scripts/docker-engine.sh provides an engine.

const name = `grapevine-test-${process.pid}`;
const image = 'grapevine:local';
const longMs = 1_200_000;
const waitMs = 300_000;

function attempt(args: readonly string[], env: Record<string, string> = {}): Promise<CommandResult> {
  return runCommand('docker', args, {
    cwd: projectRoot(),
    env: { COMPOSE_PROJECT_NAME: name, GOSSIP_KEY: '', ...env },
  });
}

async function docker(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await attempt(args);
  if (code !== 0) throw new Error(`docker ${args.join(' ')}: ${code}\n${stdout}${stderr}`);
  return stdout.trim();
}

describeNeeding(['DOCKER_HOST'], 'docker-compose.yml', () => {
  const compose = (...args: string[]): Promise<string> => docker('compose', ...args);
  const read = (file: string): Promise<string> => compose('exec', 'eu-1', 'cat', file);
  const [up = [], ...steps] = [...composeText().matchAll(/^# {3}docker compose (.*)$/gm)].map(
    ([, line = '']) => line.split(' '),
  );
  async function type(lines: readonly string[][]): Promise<string> {
    let printed = '';
    for (const line of lines) printed += await compose(...line);
    return printed;
  }
  const clientsWrite = (): Promise<void> =>
    until(async () => /[1-9]\d* writes acknowledged/.test(await compose('logs', 'clients')), waitMs);

  beforeAll(() => compose(...up), longMs);
  afterAll(() => compose('down', '--volumes'), longMs);

  test(
    'reaches a report by the first commands of its head, while clients write',
    async () => {
      expect(steps).toHaveLength(5);
      expect(await type(steps.slice(0, 3))).toMatch(/Done\. In phase shadow.*What clients would notice/s);
      await clientsWrite();
    },
    longMs,
  );

  test(
    'shows the phase on the migration page, after a login with the token',
    async () => {
      const token = await read('root.token');
      const browser = await startBrowser();
      try {
        const page = await browser.newPage();
        page.setDefaultTimeout(waitMs);
        await page.goto('http://127.0.0.1:8510/ui/migration');
        // The page asks by itself only beside Consul 1.9 or later, which names its default policy.
        await page.getByRole('button', { name: 'Token', exact: true }).click();
        await page.getByLabel('Secret ID').fill(token);
        await page.getByRole('button', { name: 'Use it' }).click();
        const rule = page.getByRole('article', { name: 'Rule of all keys', exact: true });
        expect(await rule.locator('[aria-current=step]').textContent()).toBe('shadow');
      } finally {
        await browser.close();
      }
    },
    longMs,
  );

  test(
    'keeps its phase and its gossip key through `down` and `up`',
    async () => {
      const key = await read('gossip.json');
      expect(key).toMatch(/"[\w+/]{43}="/);
      await compose('down');
      await compose('up', '--detach');
      await clientsWrite();
      expect(await read('gossip.json')).toBe(key);
      expect(await compose('exec', 'eu-1', 'grapevine', 'migrate', 'status')).toMatch(/kv \(all\) +shadow/);
    },
    longMs,
  );

  test(
    'finishes the migration by the last commands of its head',
    async () => {
      // A write that `down` has cut short has no known origin, and would hold up the cutover until it leaves the report's window.
      await compose('exec', 'eu-1', 'grapevine', 'migrate', 'report', '-restart', '-reason=down and up');
      expect(await type(steps.slice(3))).toContain('Consul can be turned off');
    },
    longMs,
  );

  test('takes a given GOSSIP_KEY in place of its own', async () => {
    const GOSSIP_KEY = Buffer.alloc(32, 7).toString('base64');
    expect(await attempt(['compose', 'run', '--rm', 'secrets'], { GOSSIP_KEY })).toMatchObject({ code: 0 });
    expect(await read('gossip.json')).toContain(GOSSIP_KEY);
  });
});

describeNeeding(['DOCKER_HOST'], 'the image in the place of hashicorp/consul', () => {
  const deny = '--env=CONSUL_LOCAL_CONFIG={"acl":{"enabled":true,"default_policy":"deny"}}';
  const volume = `--volume=${name}:/consul/data`;
  const remove = (): Promise<unknown> => attempt(['rm', '--force', '--volumes', name]);
  const exec = (...args: string[]): Promise<CommandResult> => attempt(['exec', name, ...args]);
  const logs = async (): Promise<string> => Object.values(await attempt(['logs', name])).join('\n');
  async function start(...args: string[]): Promise<void> {
    await docker('run', '--detach', `--name=${name}`, ...args);
    await until(async () => {
      const isRunning = await docker('inspect', '--format={{.State.Running}}', name);
      const { stdout, stderr } = await attempt(['logs', name]);
      if (isRunning !== 'true') throw new Error(`the container has ended:\n${stdout}${stderr}`);
      // What Testcontainers waits for.
      return stdout.includes('agent: Consul agent running!');
    }, waitMs);
  }

  beforeAll(() => docker('build', '--tag', image, '.'), longMs);
  afterEach(async () => {
    await remove();
    await attempt(['volume', 'rm', name]);
  });

  test.each([
    ['its default command', [image]],
    ['a read-only root', ['--read-only', image, 'consul', 'agent', '-server', '-bootstrap']],
    ['a shell', [image, 'sh', '-c', 'exec /bin/consul agent -dev -config-dir=/consul/config']],
  ])('denies as CONSUL_LOCAL_CONFIG says, with %s', async (_, args) => {
    await start(deny, ...args);
    expect((await exec('consul', 'kv', 'put', 'a', '1')).stderr).toContain('403');
  });

  test('listens on the interfaces that are named, where curl and its health check reach it', async () => {
    const interfaces = ['--env=CONSUL_BIND_INTERFACE=eth0', '--env=CONSUL_CLIENT_INTERFACE=eth0'];
    await start(...interfaces, image, 'agent', '-dev');
    const inspect = (format: string): Promise<string> => docker('inspect', `--format=${format}`, name);
    const address = await inspect('{{.NetworkSettings.Networks.bridge.IPAddress}}');
    expect((await exec('curl', '-sf', `http://${address}:8500/v1/status/leader`)).stdout).toContain(address);
    await until(async () => (await inspect('{{.State.Health.Status}}')) === 'healthy', waitMs);
  });

  test('keeps its data in a mounted /consul/data, and stops with 0', async () => {
    await start(volume, image);
    expect(await exec('consul', 'kv', 'put', 'a', 'kept')).toMatchObject({ code: 0 });
    expect(await exec('test', '-e', '/consul/data/grapevine.db')).toMatchObject({ code: 0 });
    await docker('stop', '-t', '120', name);
    expect(await docker('wait', name)).toBe('0');
    await remove();
    await start(volume, image);
    expect((await exec('consul', 'kv', 'get', 'a')).stdout).toBe('kept\n');
  });

  test('keeps its data in its own volume otherwise', async () => {
    await start(image);
    expect(await exec('test', '-e', '/var/lib/grapevine/grapevine.db')).toMatchObject({ code: 0 });
  });

  test('runs a client agent that names a gateway, as a light agent', async () => {
    await docker('run', '--detach', `--name=${name}`, image, 'agent', '-gateway=127.0.0.1:1');
    await until(async () => /Log data|names no gateway/.test(await logs()), waitMs);
    expect(await logs()).toContain('Gateways: http://127.0.0.1:1');
  });

  test.each([
    ['mkdir /consul/data/raft', [], 'holds the Raft data'],
    ['touch /consul/data/x && chown root /consul/data', [], 'chown -R 1000'],
    ['true', ['agent', '-retry-join=127.0.0.1'], 'names no gateway'],
  ])('refuses a volume after `%s` with the arguments %j', async (prepare, args, remedy) => {
    await docker('run', '--rm', '--user=root', volume, image, 'sh', '-c', prepare);
    expect(await attempt(['run', `--name=${name}`, volume, image, ...args])).toMatchObject({
      code: 1,
      stderr: expect.stringContaining(remedy),
    });
  });

  test('ends by itself at a `docker stop` right after the start', async () => {
    await docker('run', '--detach', `--name=${name}`, image);
    await docker('stop', '-t', '120', name);
    expect(await docker('wait', name)).toMatch(/^(0|143)$/);
  });
});
