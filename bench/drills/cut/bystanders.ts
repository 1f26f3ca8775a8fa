import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import dnsPacket from 'dns-packet';
import type { Site } from '../../../test/site/site.ts';
import { runCommand } from '../../../test/support/agent-process.ts';
import { saveSnapshot } from '../../../test/support/consul-snapshot.ts';
import { consulBinary } from '../../../test/support/real-consul.ts';
import { eventually } from '../../../test/support/reference/fleet.ts';
import { missing } from '../namespaces.ts';
import type { Losses } from './losses.ts';

/** A real program that was set up once for Consul, and must not notice the migration. */
export interface Bystander {
  /** Called after each step, until Consul is off. @throws if the program was harmed */
  check(losses: Losses): Promise<void>;
  stop(): void;
}

/** A program that is not installed is named, and left out. */
export function isInstalled(name: string): boolean {
  if (missing(name).length === 0) return true;
  console.log(`SKIPPED ${name}: it is not on the PATH`);
  return false;
}

/** What uses the servers' own addresses, which stay the same in place. */
export function startAtServers(site: Site): readonly Bystander[] {
  const prometheus = process.env['PROMETHEUS_BIN'] ?? 'prometheus';
  return [
    backupJob(site),
    ...(isInstalled(prometheus) ? [discovery(site, prometheus)] : []),
    ...(isInstalled('dnsmasq') ? [nameServer(site)] : []),
  ];
}

function backupJob(site: Site): Bystander {
  const words = ['snapshot', 'save', join(site.place, 'backup.snap')];
  const env = site.clientEnv(site.first, site.tokens.root);
  return {
    async check() {
      const { code, stderr } = await saveSnapshot(
        () => runCommand(consulBinary(), words, { env }),
        () => site.first.system.run('journalctl --sync; journalctl --output=cat'),
      );
      assert.deepEqual({ code, stderr }, { code: 0, stderr: '' }, '`consul snapshot save`');
    },
    stop: () => undefined,
  };
}

/** Prometheus must find each new instance. */
function discovery({ first, hosts, tokens, installation, place }: Site, program: string): Bystander {
  const tls_config = { ca_file: installation.caFile, server_name: 'localhost' };
  const source = { server: new URL(first.url).host, scheme: 'https', token: tokens.app, tls_config };
  const consul_sd_configs = [{ ...source, services: ['probe'], refresh_interval: '1s' }];
  const file = join(place, 'prometheus.yml');
  writeFileSync(file, JSON.stringify({ scrape_configs: [{ job_name: 'site', consul_sd_configs }] }));
  const flags = [`--config.file=${file}`, '--web.listen-address=127.0.0.1:9090'];
  const child = spawn(program, flags, { cwd: place, stdio: 'ignore' });
  let Port = 0;
  return {
    async check() {
      const ID = `probe-${++Port}`;
      await hosts[0]?.api.put('/v1/agent/service/register', JSON.stringify({ ID, Name: 'probe', Port }));
      await eventually(async () =>
        (await (await fetch('http://127.0.0.1:9090/api/v1/targets')).text()).includes(ID),
      );
    },
    stop: () => child.kill(),
  };
}

/**
 * Asks dnsmasq twice from one port, as the C library does. Only such a repetition makes dnsmasq try its other servers, and Node's
 * resolver takes a new port for each try.
 */
async function lookUp(): Promise<void> {
  const socket = createSocket('udp4');
  const query = dnsPacket.encode({
    id: Math.floor(Math.random() * 2 ** 16),
    flags: dnsPacket.RECURSION_DESIRED,
    questions: [{ type: 'A', name: 'web.service.consul' }],
  });
  const send = (): void => socket.send(query, 5300, '127.0.0.1');
  const again = setTimeout(send, 2000);
  try {
    send();
    const [message] = (await once(socket, 'message', { signal: AbortSignal.timeout(4000) }).catch(() => {
      throw new Error('ETIMEOUT');
    })) as [Buffer];
    assert.ok(dnsPacket.decode(message).answers?.length, 'the response has no address');
  } finally {
    clearTimeout(again);
    socket.close();
  }
}

/** dnsmasq forwards to all servers. A client with a resolver's usual second try looks up a service four times a second. */
function nameServer({ servers }: Site): Bystander {
  const forwarders = servers.map(({ address }) => `--server=/consul/${address}#8600`);
  const flags = '-k -C /dev/null --pid-file= --no-resolv -z -a 127.0.0.1 -p 5300'.split(' ');
  const child = spawn('dnsmasq', [...flags, ...forwarders], { stdio: 'ignore' });
  const failed: string[] = [];
  const started = eventually(() => lookUp().then(() => true));
  void started.then(async () => {
    for (; !child.killed; await delay(250))
      await lookUp().catch((error: Error) => failed.push(`${new Date().toISOString()} ${error.message}`));
  });
  return {
    async check({ lookUps }) {
      await started;
      const unallowed = failed.splice(0).filter((why) => lookUps !== true || !why.includes('ETIMEOUT'));
      assert.deepEqual(unallowed, [], 'the look-ups through dnsmasq that have failed');
    },
    stop: () => child.kill(),
  };
}

/** A program that was forgotten at a server of Consul, and keeps trying to take these locks there. */
export async function contenderAtConsul(
  { first, tokens }: Site,
  keys: readonly string[],
): Promise<Bystander> {
  const client = first.client(tokens.app);
  const { ID } = await client.json<{ ID: string }>('/v1/session/create', { Name: 'contender', TTL: '1h' });
  const taken = new Set<string>();
  const tryAll = async (): Promise<void> => {
    for (const key of keys)
      if ((await client.put(`/v1/kv/${key}?acquire=${ID}`).catch(() => undefined))?.text.trim() === 'true')
        taken.add(key);
  };
  const timer = setInterval(() => void tryAll(), 500);
  return {
    check: async () => assert.deepEqual([...taken], [], 'the locks that a contender at Consul has got'),
    stop: () => clearInterval(timer),
  };
}
