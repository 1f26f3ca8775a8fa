import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, request as forward } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, beforeEach, expect, test } from '@jest/globals';
import type { Assessment } from '../../migration/assess/model.ts';
import type { Report } from '../../migration/report/model.ts';
import { AclCluster, root } from '../migration/acl/acl-cluster.ts';
import { runCommand, type CommandResult } from '../support/agent-process.ts';
import { runTry } from '../support/first-look.ts';
import { gatewayCommand } from '../support/gateway-process.ts';
import { describeRealConsul } from '../support/real-consul.ts';
import { until } from '../support/until.ts';

// Both commands get a management token here, so only their own restraint keeps them from writing.

describeRealConsul('assess and try, against a real Consul with ACLs', () => {
  const cluster = new AclCluster();
  const place = mkdtempSync(join(tmpdir(), 'first-look-'));
  const [program, ...first] = gatewayCommand();
  /** What reached Consul through `from`, apart from GETs. */
  const sent: { readonly line: string; readonly body: string }[] = [];
  let from = '';
  const recorder = createServer((request, response) => {
    void text(request).then((body) => {
      const { method = '', url = '', headers } = request;
      if (method !== 'GET') sent.push({ line: `${method} ${url}`, body });
      const upstream = forward(`${cluster.url()}${url}`, { method, headers }, (answer) => {
        answer.pipe(response.writeHead(answer.statusCode ?? 500, answer.headers));
      });
      upstream.on('error', () => response.destroy()).end(body);
      response.once('close', () => upstream.destroy());
    });
  });
  /** Consul has no GET for these two questions. It writes nothing for a transaction of `get` and `check` operations. */
  const writes = (): typeof sent =>
    sent.filter(
      ({ line, body }) =>
        line !== 'POST /v1/internal/acl/authorize' &&
        !(line.startsWith('PUT /v1/txn') && !/"Verb":"(?!get|check)/.test(body)),
    );
  const grapevine = (...args: readonly string[]): Promise<CommandResult> =>
    runCommand(program, [...first, ...args]);
  const assess = async (...args: readonly string[]): Promise<Assessment> =>
    JSON.parse((await grapevine('assess', `-from=${from}`, '-json', ...args)).stdout) as Assessment;

  beforeAll(async () => {
    await cluster.start({ default_policy: 'deny' }, {});
    await new Promise<void>((resolve) => recorder.listen(0, '127.0.0.1', resolve));
    from = `http://127.0.0.1:${(recorder.address() as AddressInfo).port}`;
    for (const key of ['busy/a', 'quiet/a', 'quiet/b', '<script>/a']) await cluster.put(`/v1/kv/${key}`, {});
    const { ID } = await cluster.put('/v1/session/create', { Name: 'patroni' });
    await cluster.put(`/v1/kv/locks/leader?acquire=${ID}`, {});
  }, 120_000);
  beforeEach(() => void sent.splice(0));
  afterAll(async () => {
    recorder.closeAllConnections();
    recorder.close();
    await cluster.stop();
    rmSync(place, { recursive: true });
  });

  test('assess counts keys, changes and locks, escapes names in its page, and sends no write', async () => {
    const page = join(place, 'page.html');
    let isOver = false;
    const writing = until(
      async () => (await cluster.put('/v1/kv/busy/a', { at: performance.now() })) && isOver,
    );
    const found = await assess(`-token=${root}`, '-watch=3s', `-html=${page}`).finally(() => (isOver = true));
    await writing;
    expect(found.moves).toMatchObject({ keys: 5, sessions: 1 });
    expect(found.prefixes.slice(0, 2)).toMatchObject([
      { prefix: 'busy/' },
      { prefix: 'quiet/', keys: 2, changes: 0 },
    ]);
    expect(found.prefixes[0]?.changes).toBeGreaterThan(0);
    expect(found.locks).toMatchObject({ count: 1, some: [{ key: 'locks/leader', sessionName: 'patroni' }] });
    expect(readFileSync(page, 'utf8')).toContain('&lt;script&gt;/');
    expect(sent.length).toBeGreaterThan(0);
    expect(writes()).toEqual([]);
  }, 60_000);

  test("assess takes the address and the token as Consul's own commands do", async () => {
    const tokenFile = join(place, 'token');
    writeFileSync(tokenFile, `${root}\n`);
    const args = [...first, 'assess', '-json', '-watch=0', `-token-file=${tokenFile}`];
    for (const { stdout } of [
      await runCommand(program, args, { env: { CONSUL_HTTP_ADDR: from } }),
      await runCommand(program, [...args, `-http-addr=${from}`], {
        env: { CONSUL_HTTP_ADDR: '127.0.0.1:1' },
      }),
    ])
      expect((JSON.parse(stdout) as Assessment).moves.keys).toBe(5);
  });

  test('with a token that sees a part, assess gives no verdict and try does not start, and both name the rules', async () => {
    const { secret } = await cluster.token('key_prefix "quiet/" { policy = "read" }');
    const found = await assess(`-token=${secret}`, '-watch=0');
    expect([found.verdict.answer, found.moves.keys]).toEqual(['unknown', 2]);
    expect(found.notSeen).toContain('keys and locks: the token lacks `key_prefix "" { policy = "read" }`');
    const tried = await grapevine('try', `-from=${from}`, `-token=${secret}`);
    expect([tried.code, tried.stderr]).toEqual([
      2,
      expect.stringContaining('node_prefix "" { policy = "read" }'),
    ]);
  }, 60_000);

  test("try forwards clients' writes and sessions unchanged, adds none, and lends its token to nobody", async () => {
    const expected: typeof sent = [];
    const tried = await runTry(
      [program, ...first, 'try', `-from=${from}`, `-token=${root}`, '-json'],
      async (url) => {
        const headers = { 'X-Consul-Token': root };
        const write = async (method: string, path: string, body: string): Promise<string> => {
          expected.push({ line: `${method} ${path}`, body });
          const answer = await fetch(`${url}${path}`, { method, headers, body });
          expect([path, answer.status]).toEqual([path, 200]);
          return answer.text();
        };
        await write('PUT', '/v1/kv/quiet/c?flags=7', 'new');
        const { ID } = JSON.parse(await write('PUT', '/v1/session/create', '{"TTL":"30s"}')) as {
          ID: string;
        };
        await write('PUT', `/v1/kv/locks/other?acquire=${ID}`, 'mine');
        await write('PUT', `/v1/session/renew/${ID}`, '');
        await write('PUT', '/v1/txn', '[{"KV":{"Verb":"set","Key":"quiet/d","Value":"eA=="}}]');
        await write('PUT', '/v1/agent/service/register', '{"Name":"web"}');
        await write('PUT', '/v1/catalog/register', '{"Node":"db","Address":"192.0.2.1"}');
        await write('DELETE', '/v1/kv/quiet/b', '');
        expect((await fetch(`${url}/v1/kv/quiet/a`)).status).toBe(403);
        const step = await grapevine('migrate', 'rehearse', `-http-addr=${url}`, `-token=${root}`);
        expect(step.stderr).toContain('this gateway is a trial');
        await until(async () => {
          await fetch(`${url}/v1/kv/quiet/a`, { headers });
          const report = await fetch(`${url}/v1/grapevine/migration/report`, { headers });
          return ((await report.json()) as Report).totals.compared > 0;
        });
      },
    );
    expect(writes()).toEqual(expected);
    expect([tried.code, JSON.parse(tried.stdout)]).toMatchObject([
      0,
      { run: { trial: true }, totals: { persistent: 0 }, gate: [] },
    ]);
  }, 120_000);

  test('assess says no to a cluster with a service mesh', async () => {
    const proxy = {
      Service: 'web-proxy',
      Kind: 'connect-proxy',
      Port: 1,
      Proxy: { DestinationServiceName: 'web' },
    };
    await cluster.put('/v1/catalog/register', { Node: 'mesh', Address: '192.0.2.2', Service: proxy });
    const { stdout } = await grapevine('assess', `-from=${from}`, `-token=${root}`, '-watch=0');
    expect(stdout).toMatch(/^NO: Grapevine does not suit this cluster as it is\.\n.*"web-proxy"/m);
  }, 60_000);
});
