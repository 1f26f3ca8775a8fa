import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { FleetClient } from '../support/fleet-client.ts';
import { ReferenceFleet } from '../support/reference/fleet.ts';
import { describeWithTool } from '../support/tools.ts';
import { scrape } from './prometheus.ts';

let fleet: ReferenceFleet;

describe('the files of deploy/fleet', () => {
  beforeAll(async () => {
    fleet = await ReferenceFleet.start({ hosts: ['eu', 'us'] });
  });
  afterAll(() => fleet?.close());

  test('make two regions with a group, a leader and a zone each, which deny whatever a token does not allow', async () => {
    const zones = await fleet.run(['zone', 'list']);
    expect(zones).toMatch(/^eu\/ +group eu /m);
    expect(zones).toMatch(/^us\/ +group us /m);

    for (const server of fleet.servers) expect((await fleet.leader(server)).region).toBe(server.region);

    const balanced = new FleetClient(fleet.balancer.url, { token: fleet.tokens.app });
    for (const value of ['1', '2', '3']) {
      await balanced.putKey('us/turn', value);
      expect((await balanced.key('us/turn', 'consistent'))?.value).toBe(value);
    }
    balanced.close();

    const host = fleet.machine('web-2');
    expect((await host.client(fleet.tokens.app).key('us/turn'))?.value).toBe('3');
    expect((await host.client().put('/v1/kv/us/turn', 'anonymous')).status).toBe(403);
    const asOtherHost = host.client(fleet.hostTokens.get('web-1'));
    expect((await asOtherHost.put('/v1/agent/maintenance?enable=true')).status).toBe(403);
  });

  describeWithTool('prometheus', 'with the job of deploy/prometheus', () => {
    test('show the metrics of every server to Prometheus, and to nobody without a token', async () => {
      expect(await scrape(fleet, '{__name__=~"grapevine_.+"}')).toEqual(
        new Set(fleet.servers.map(({ url }) => new URL(url).host)),
      );
      expect((await fleet.machine('eu-1').client().get('/v1/agent/metrics?format=prometheus')).status).toBe(
        403,
      );
    });
  });
});

describe('the files of deploy/fleet, with dc2.hcl', () => {
  afterAll(() => fleet?.close());

  test('make two datacenters that accept the same tokens', async () => {
    fleet = await ReferenceFleet.start({ layout: 'two datacenters', hosts: ['us'] });
    const inDc2 = fleet.machine('web-1').client(fleet.tokens.app);
    expect((await inDc2.put('/v1/kv/greeting?dc=dc1', 'hello')).text).toBe('true');
    expect((await fleet.machine('eu-2').api.key('greeting', 'consistent'))?.value).toBe('hello');
    expect(await inDc2.key('greeting')).toBeUndefined();
  });
});
