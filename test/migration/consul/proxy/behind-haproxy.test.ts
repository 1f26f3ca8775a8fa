import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { afterEach, expect, test } from '@jest/globals';
import { SourceProxy } from '../../../../migration/consul/proxy/source-proxy.ts';
import { must } from '../../../../src/kernel/assert.ts';
import { RunningCommand } from '../../../clients/support/running-command.ts';
import { TestAuthority } from '../../../support/certificates.ts';
import { FleetClient } from '../../../support/fleet-client.ts';
import { LiveGateway, sourceSettings } from '../../../support/live-gateway.ts';
import { takePortBlock } from '../../../support/port-block.ts';
import { describeRealConsul, startRealConsul } from '../../../support/real-consul.ts';
import { describeNeeding } from '../../../support/tools.ts';
import { until } from '../../../support/until.ts';

const likeGo = [
  'tune.h2.max-concurrent-streams 250',
  'tune.h2.max-frame-size 1048576',
  'tune.bufsize 1048576',
];

describeNeeding(['haproxy'], 'behind HAProxy', () => {
  describeRealConsul("three gateways stay within Consul's default limit of connections", () => {
    const ends: (() => unknown)[] = [];
    afterEach(async () => {
      for (const end of ends.splice(0).toReversed()) await end();
    });

    test.each([
      ['HTTP/2', 'h2,http/1.1', []],
      ["HTTP/2 and the settings of Go's server", 'h2,http/1.1', likeGo],
      ['HTTP/1.1', 'http/1.1', []],
    ])('with %s: while watchers come and go, no write, renewal or watch fails', async (_, alpn, tuning) => {
      const consul = await startRealConsul({ config: { limits: { http_max_conns_per_client: 200 } } });
      const [authority, block, there] = [
        new TestAuthority(),
        await takePortBlock(),
        new FleetClient(consul.url),
      ];
      const { certFile, keyFile } = authority.issue('proxy');
      copyFileSync(keyFile, `${certFile}.key`);
      writeFileSync(
        `${certFile}.cfg`,
        `global
          maxconn 1000
          ${tuning.join('\n')}
        listen consul
          mode http
          bind 127.0.0.1:${block.port(0)} ssl crt ${certFile} alpn ${alpn}
          server one 127.0.0.1:${consul.httpPort} source 127.0.0.9\n`,
      );
      const haproxy = new RunningCommand('haproxy', ['-db', '-f', `${certFile}.cfg`], {});
      const gateway = new LiveGateway();
      const members = [0, 1, 2].flatMap(() => gateway.gateways());
      gateway.gateways = () => members;
      const tls = { ca: readFileSync(authority.caFile, 'utf8') };
      const settings = sourceSettings(`https://127.0.0.1:${block.port(0)}`, {
        tls,
        connectionsMax: 64,
        mayAddConnections: true,
      });
      const proxies = members.map(() => new SourceProxy(gateway, settings));
      ends.push(
        () => authority.remove(),
        () => block.release(),
        () => consul.kill().then(() => consul.stop()),
        () => there.close(),
        () => haproxy.end(),
        () => proxies.forEach((proxy) => proxy.close()),
      );
      const send = async (
        n: number,
        method: 'GET' | 'PUT',
        path: string,
        { signal } = new AbortController(),
      ): Promise<number> => {
        const blocksMs = path.includes('index=') ? 318_750 : undefined;
        return (
          await must(proxies[n % 3]).pass({ method, path, headers: {}, body: undefined, blocksMs }, signal)
        ).status;
      };
      await until(async () => (await send(0, 'GET', '/v1/status/leader')) === 200);
      const { ID } = await there.json<{ ID: string }>('/v1/session/create', { TTL: '1h' });
      for (let at = 0; at < 600; at += 50)
        await there.json(
          '/v1/txn',
          Array.from({ length: 50 }, (_each, n) => ({ KV: { Verb: 'set', Key: `w/${at + n}` } })),
        );
      const { index } = await there.get('/v1/kv/w/?keys');

      const staying: Promise<number>[] = [];
      for (let n = 0; n < 300; n++) {
        const leaving = new AbortController();
        staying.push(send(n, 'GET', `/v1/kv/w/${n}?index=${index}`));
        void send(n, 'GET', `/v1/kv/w/${300 + n}?index=${index}`, leaving);
        expect(
          await Promise.all([send(n, 'PUT', '/v1/kv/x'), send(n, 'PUT', `/v1/session/renew/${ID}`)]),
        ).toEqual([200, 200]);
        leaving.abort();
      }
      expect(proxies.map(({ status, watchesMax }) => [status.takesTurns, watchesMax])).toEqual(
        members.map(() => [true, 40]),
      );
      await there.ask('DELETE', '/v1/kv/w/?recurse');
      expect(new Set(await Promise.all(staying))).toEqual(new Set([404]));
      expect(gateway.complaints.filter((text) => text.includes('was refused'))).toEqual([]);
    });
  });
});
