import { spawn, type ChildProcess } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { runCommand } from '../../support/agent-process.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { patientFlags } from '../../support/patience.ts';
import { consulBinary, consulIsAtLeast, describeRealConsul, withoutGrpc } from '../../support/real-consul.ts';
import { eventually } from '../../support/reference/fleet.ts';
import { loopbackSite, type Site } from '../../support/reference/site.ts';

jest.setTimeout(240_000);

// These tests share their Consul, and each goes on from the one before.
describeRealConsul(
  'one server that requires client certificates of a ca_path, and has a default token',
  () => {
    const root = randomUUID();
    const children: ChildProcess[] = [];
    let [cwd, address] = ['', ''];
    let env: Record<string, string>;
    let site: Site;
    let consul: ChildProcess;

    async function type(line: string): Promise<string> {
      const { code, stdout, stderr } = await runCommand('sh', ['-ec', line], { cwd, env });
      if (code !== 0) throw new Error(`"${line}" exited with ${code}:\n${stdout}${stderr}`);
      return stdout;
    }

    const until = (line: string): Promise<void> => eventually(() => type(line).then(() => true), 60_000);

    function start(line: string): ChildProcess {
      const child = spawn('sh', ['-c', `exec ${line}`], { cwd, env: { PATH: env['PATH'] }, stdio: 'ignore' });
      children.push(child);
      return child;
    }

    async function kill(child: ChildProcess): Promise<void> {
      if (child.kill('SIGKILL')) await once(child, 'exit');
    }

    beforeAll(async () => {
      cwd = mkdtempSync(join(tmpdir(), 'grapevine-lone-'));
      site = await loopbackSite();
      ({ address } = await site.add('server'));
      env = {
        PATH: `${cwd}:${process.env['PATH']}`,
        CONSUL_HTTP_ADDR: `https://${address}:8501`,
        CONSUL_HTTP_TOKEN: root,
        CONSUL_TLS_SERVER_NAME: 'localhost',
        CONSUL_CACERT: 'consul-agent-ca.pem',
        CONSUL_CLIENT_CERT: 'dc1-cli-consul-0.pem',
        CONSUL_CLIENT_KEY: 'dc1-cli-consul-0-key.pem',
      };
      for (const [name, script] of Object.entries({
        consul: `exec ${consulBinary()} "$@"`,
        grapevine: `exec ${gatewayCommand().join(' ')} "$@"`,
        // It only copies files, into a directory that stands for the other machine.
        ssh: 'for to; do :; done; mkdir -p "remote${to%/*}"; cat >"remote$to"',
      }))
        writeFileSync(join(cwd, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
      await type('consul tls ca create; consul tls cert create -server; consul tls cert create -cli');
      await type('mkdir authorities; cp consul-agent-ca.pem authorities');
      const config = {
        server: true,
        bootstrap_expect: 1,
        node_name: 'lone',
        data_dir: 'data',
        bind_addr: address,
        client_addr: address,
        disable_update_check: true,
        performance: { raft_multiplier: 1 },
        ports: { http: -1, https: 8501, ...withoutGrpc() },
        dns_config: { only_passing: true },
        ca_path: 'authorities',
        cert_file: 'dc1-server-consul-0.pem',
        key_file: 'dc1-server-consul-0-key.pem',
        verify_incoming: true,
        acl: { enabled: true, default_policy: 'deny', tokens: { master: root, default: root } },
      };
      writeFileSync(join(cwd, 'consul.json'), JSON.stringify(config));
      consul = start('consul agent -config-file=consul.json');
      await until('consul kv put app/a one');
    });

    afterAll(async () => {
      await Promise.all(children.map(kill));
      await site?.close();
      rmSync(cwd, { recursive: true, force: true });
    });

    test('is migrated in place without -force, and a client without a certificate reaches neither the gateway nor Consul', async () => {
      const swap = 'grapevine swap -config-file=consul.json -config-file=grapevine-files/grapevine-agent.hcl';
      await type('grapevine migrate init');
      await type(`${swap} -dry-run`);
      start(swap);
      await until('test -e data-grapevine/api.sock');
      const told = await type(`${swap} -take-ports 2>&1`);
      expect(told).toContain("Warning: this is Consul's only server");
      const flag = must(/'-hcl=.*'/.exec(told))[0];
      await kill(consul);
      consul = start(`consul agent -config-file=consul.json ${flag}`);
      await type(`${swap} -take-ports`);
      for (const port of [8501, 18_501]) {
        const read = `consul kv get -http-addr=https://${address}:${port} app/a`;
        expect(await type(read)).toBe('one\n');
        await expect(type(`CONSUL_CLIENT_CERT= CONSUL_CLIENT_KEY= ${read}`)).rejects.toThrow(
          'Error querying',
        );
      }
      const cutover = `grapevine migrate run -to cutover -evidence 2s -yes ${patientFlags.join(' ')}`;
      if (consulIsAtLeast('1.14')) {
        // Consul cannot read its own peerings, so nobody knows whether it has any.
        await expect(type(cutover)).rejects.toThrow(
          /source-reachable: peerings .*set "verify_outgoing = true" .* run "consul reload"/,
        );
        await type(`sed -i 's/^{/{"verify_outgoing":true,/' consul.json; consul reload`);
      }
      await type(`${cutover}; grapevine migrate finish -yes`);
      await kill(consul);
      expect(await type('CONSUL_HTTP_TOKEN= consul kv get app/a')).toBe('one\n');
    });

    test("gets a separate gateway by the printed commands, with Consul's settings and without that token", async () => {
      await Promise.all(children.map(kill));
      await type('rm -r data');
      start('consul agent -config-file=consul.json');
      await until('consul kv put app/a two');
      const { address: other } = await site.add('gateway');
      const printed = await type(`grapevine migrate init -out separate -region eu=${other}`);
      for (const line of printed.match(/^ {2}(\(mkdir|ssh .* install ).*/gm) ?? []) await type(line);
      expect(await type('cat remote/etc/grapevine.d/gateway.hcl')).toMatch(/only_passing = true/);
      start('env -C remote/etc/grapevine.d grapevine agent -config-dir=. -data-dir=data');
      const read = `consul kv get -http-addr=https://${other}:8501 app/a`;
      await until(`CONSUL_TLS_SERVER_NAME= ${read} | grep two`);
      await expect(type(`CONSUL_HTTP_TOKEN= ${read}`)).rejects.toThrow('403');
      expect(await type(must(/^ {2}grapevine migrate plan.*/m.exec(printed))[0])).not.toContain(
        'only_passing',
      );
    });
  },
);
