import { readFileSync } from 'node:fs';
import { connect } from 'node:net';
import { afterEach, expect, test } from '@jest/globals';
import type { UpstreamRequest } from '../../../../compat/proxy/upstream-request.ts';
import { SourceProxy } from '../../../../migration/consul/proxy/source-proxy.ts';
import type { SourceSettings } from '../../../../migration/ports/gateway-port.ts';
import { TestAuthority } from '../../../support/certificates.ts';
import { FleetClient } from '../../../support/fleet-client.ts';
import { LiveGateway, sourceSettings } from '../../../support/live-gateway.ts';
import { isPatient } from '../../../support/patience.ts';
import { takePortBlock } from '../../../support/port-block.ts';
import { describeRealConsul, startRealConsul } from '../../../support/real-consul.ts';
import { until } from '../../../support/until.ts';

describeRealConsul('more different blocking queries than connections', () => {
  const ends: (() => unknown)[] = [];
  afterEach(async () => {
    for (const end of ends.splice(0).toReversed()) await end();
  });

  /** Opens watches of the keys below `w/`. `change` writes one of them, and returns what its watcher gets. */
  async function watch(
    count: number,
    config: object,
    settings: (url: string) => SourceSettings,
    clients = { repeat: false },
  ) {
    const consul = await startRealConsul({ config });
    const there = new FleetClient(consul.url);
    const gateway = new LiveGateway();
    const proxy = new SourceProxy(gateway, settings(consul.url));
    ends.push(
      () => consul.kill().then(() => consul.stop()),
      () => there.close(),
      () => proxy.close(),
    );
    for (let at = 0; at < count; at += 50) {
      const ops = Array.from({ length: 50 }, (_, n) => ({ KV: { Verb: 'set', Key: `w/${at + n}` } }));
      await there.json('/v1/txn', ops);
    }
    const { index } = await there.get('/v1/kv/w/?keys&separator=1');
    const replies = Array.from({ length: count }, async (_, n) => {
      const request: UpstreamRequest = {
        method: 'GET',
        path: `/v1/kv/w/${n}?raw&index=${index}&wait=5m`,
        headers: {},
        body: undefined,
        blocksMs: 318_750,
      };
      for (;;) {
        const reply = await proxy.pass(request, new AbortController().signal);
        if (reply.status !== 500 || !clients.repeat) return reply;
      }
    });
    const change = async (n: number): Promise<readonly unknown[]> => {
      await there.putKey(`w/${n}`, 'new');
      const { status, headers, body } = await (replies[n] as (typeof replies)[number]);
      return [status, headers.includes('X-Consul-Index'), String(body)];
    };
    return { consul, gateway, proxy, change };
  }
  const changed = [200, true, 'new'];

  // All of them take a core for half a minute, so they are for GRAPEVINE_DRILL=1.
  const crowd = isPatient ? 2000 : 10_000;

  test(`over HTTPS, ${crowd} wait at Consul at once within its default limit of connections, and all end when Consul dies`, async () => {
    const [authority, block] = [new TestAuthority(), await takePortBlock()];
    ends.push(
      () => authority.remove(),
      () => block.release(),
    );
    const { certFile, keyFile } = authority.issue('consul');
    const config = {
      ports: { https: block.port(0) },
      cert_file: certFile,
      key_file: keyFile,
      limits: { http_max_conns_per_client: 200 },
    };
    const tls = { ca: readFileSync(authority.caFile, 'utf8') };
    // A Consul that is short of CPU drops TLS handshakes after 5 s. Clients then ask again.
    const clients = { repeat: true };
    const { consul, proxy, change } = await watch(
      crowd,
      config,
      () => sourceSettings(`https://127.0.0.1:${block.port(0)}`, { tls, connectionsMax: 64 }),
      clients,
    );
    ends.push(() => (clients.repeat = false));
    await until(() => proxy.status.underWay === crowd && !proxy.status.takesTurns, 300_000);
    expect([await change(0), await change(crowd - 1)]).toEqual([changed, changed]);
    clients.repeat = false;
    await consul.kill();
    await until(() => proxy.status.watchers === 0, 300_000);
  });

  test.each([
    ['use up to half of the connections that Consul allows', true, false],
    ['take turns, and say so, if the operator has set the number of connections', false, true],
  ])('over HTTP they %s', async (_, mayAddConnections, takesTurns) => {
    const config = { limits: { http_max_conns_per_client: 600 } };
    const { proxy, change } = await watch(300, config, (url) =>
      sourceSettings(url, { connectionsMax: 64, mayAddConnections }),
    );
    await until(() => proxy.status.underWay === (takesTurns ? 42 : 300));
    expect(proxy.status.takesTurns).toBe(takesTurns);
    expect(await change(299)).toEqual(changed);
  });

  test('when others have used up the connections, the watches return to the configured number, and no client gets the refusal', async () => {
    const config = { limits: { http_max_conns_per_client: 600 } };
    const { gateway, proxy, change } = await watch(300, config, (url) => {
      const port = Number(new URL(url).port);
      const others = Array.from({ length: 450 }, () =>
        connect(port, '127.0.0.1').on('error', () => undefined),
      );
      ends.push(() => others.forEach((socket) => socket.destroy()));
      return sourceSettings(url, { connectionsMax: 64, mayAddConnections: true });
    });
    await until(() => gateway.complaints.some((text) => text.includes('was refused')));
    expect([proxy.status.takesTurns, proxy.status.watchers]).toEqual([true, 300]);
    expect([await change(0), await change(299)]).toEqual([changed, changed]);
  });
});
