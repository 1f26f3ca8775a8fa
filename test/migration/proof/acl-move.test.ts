import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { type AgentProcess, type CommandResult, runCommand } from '../../support/agent-process.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { FleetProcess } from '../../support/fleet-process.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { describeRealConsul, startRealConsul } from '../../support/real-consul.ts';
import { mostGates } from '../../support/skips.ts';

const master = '11111111-aaaa-4bbb-8ccc-222222222222';
const tokens = { default: master };
const testMsMax = 240_000;

describeRealConsul('the last step of a move, which takes over the access control lists', () => {
  let source: AgentProcess;
  let there: FleetClient;
  let fleet: FleetProcess;
  /** By the key that the holder may read: every token has a policy of its own. */
  const secrets = new Map<string, string>();

  beforeAll(async () => {
    const acl = { enabled: true, default_policy: 'deny' };
    source = await startRealConsul({ config: { acl: { ...acl, tokens: { ...tokens, master } } } });
    there = new FleetClient(source.url);
    for (let i = 0; i < 200; i++) {
      const [Name, key] = [`reader-${i}`, `app/${i % 20}`];
      await there.json('/v1/acl/policy', { Name, Rules: `key "${key}" { policy = "read" }` });
      const { SecretID } = await there.json<{ SecretID: string }>('/v1/acl/token', { Policies: [{ Name }] });
      secrets.set(SecretID, key);
    }
    for (let i = 0; i < 20; i++) await there.putKey(`app/${i}`, `value ${i}`);
    const migration = { source: source.url, token: master };
    fleet = await FleetProcess.start({
      regions: ['eu', 'us'],
      config: { migration, acl: { ...acl, tokens } },
    });
  }, testMsMax);
  afterAll(async () => {
    there?.close();
    await fleet?.close();
    await source?.stop();
  }, 60_000);

  const takeOver = (token = master): Promise<CommandResult> => {
    const [command, ...before] = gatewayCommand();
    const sides = [
      `-from=${source.url}`,
      `-to=${fleet.gateway('g1').agent.url}`,
      `-token=${token}`,
      `-to-token=${master}`,
    ];
    return runCommand(command, [...before, 'migrate', 'acl', ...sides]);
  };
  const step = (kind: string, phase: string): Promise<void> =>
    fleet.until(`${kind} -> ${phase}`, async () => {
      const body = JSON.stringify({ prefix: '', kind, phase, skip: mostGates, reason: 'a test is short' });
      const answer = await fleet.gateway('g1').put('/v1/grapevine/migration/step', body);
      const { result, message } = JSON.parse(answer.text) as { result: string; message?: string };
      if (result === 'done') return true;
      throw new Error(message);
    });
  /** What each token gets for its own key, and for another one, at a gateway. */
  const answersAt = async (name: string): Promise<readonly string[]> => {
    const gateway = fleet.gateway(name);
    const answers = [...secrets].map(async ([secret, key]) => {
      const own = await gateway.get(`/v1/kv/${key}?raw&token=${secret}`);
      const other = await gateway.get(`/v1/kv/app/none?token=${secret}`);
      return `${own.status} ${other.status}`;
    });
    return [...new Set(await Promise.all(answers))];
  };

  test(
    'is refused while Consul owns anything, and then no client notices it, nor the end of Consul',
    async () => {
      for (const phase of ['mirror', 'dual', 'shadow', 'local-reads', 'cutover']) await step('kv', phase);
      const early = await takeOver();
      expect([early.code, early.stderr]).toEqual([2, expect.stringMatching(/ACLs are migrated last/)]);
      for (const phase of ['mirror', 'dual', 'shadow', 'local-reads', 'cutover'])
        await step('catalog', phase);
      for (const kind of ['kv', 'catalog']) await step(kind, 'final');
      expect(await answersAt('g2')).toEqual(['200 403']);
      // Until then the lists are Consul's, at gateways too.
      const g2 = fleet.gateway('g2');
      await g2.json('/v1/acl/policy', { Name: 'late', Rules: '' });
      expect((await there.get('/v1/acl/policy/name/late')).status).toBe(200);

      // Consul answers an unknown token with the words that it has for a missing entry.
      const mistyped = await takeOver(master.replace('1', '3'));
      expect([mistyped.code, mistyped.stderr]).toEqual([
        2,
        expect.stringMatching(/ACL not found\n.*Nothing was imported/s),
      ]);

      const meanwhile = new Set<string>();
      const command = { isOver: false };
      const clients = (async () => {
        while (!command.isOver) for (const answer of await answersAt('g2')) meanwhile.add(answer);
      })();
      const done = await takeOver();
      command.isOver = true;
      await clients;
      expect([...meanwhile]).toEqual(['200 403']);
      expect(done.stderr).toMatch(/acl-verdicts: the gateways and Consul agree on 20\d tokens/);
      expect([done.code, done.stdout]).toEqual([
        0,
        expect.stringMatching(/Imported 20\d policies, .* 20\d tokens/),
      ]);
      await source.kill();
      for (const { name } of fleet.gateways) expect(await answersAt(name)).toEqual(['200 403']);
      expect((await g2.get('/v1/acl/policy/name/late')).status).toBe(200);
      await g2.json('/v1/acl/token', { Policies: [{ Name: 'late' }] });
      for (const { agent } of fleet.gateways) {
        for (const secret of secrets.keys()) expect(agent.output()).not.toContain(secret);
      }
    },
    testMsMax,
  );
});
