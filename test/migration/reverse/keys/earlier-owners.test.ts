import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { openKeyReverseReplication } from '../../../../migration/reverse/keys/key-reverse-replication.ts';
import { writeTogether } from '../../../../migration/reverse/keys/source-writes.ts';
import { SourceProxy } from '../../../../migration/consul/proxy/source-proxy.ts';
import { TermKeys } from '../../../../migration/consul/write/term-keys.ts';
import { must } from '../../../../src/kernel/assert.ts';
import { put } from '../../../node/machine.ts';
import {
  consulOver,
  FakePhases,
  LiveGateway,
  partContext,
  ruleOf,
  sourceSettings,
} from '../../../support/live-gateway.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../../support/real-consul.ts';
import { gatewayKey } from '../../../../migration/consul/rules/gateway-keys.ts';

describeRealConsul('a new owner of a zone that is replicated back', () => {
  let consul: RealConsul;
  beforeAll(async () => {
    consul = await startRealConsul();
  });
  afterAll(() => consul.stop());

  test.each(['first', 'second'])(
    'has no contested key when the %s write of the earlier owner comes late',
    async (which) => {
      const prefix = `${which}/`;
      const key = `${prefix}a`;
      const id = '11111111-2222-4333-8444-555555555555';
      const gateway = new LiveGateway();
      const settings = sourceSettings(consul.url);
      const proxy = new SourceProxy(gateway, settings);
      const termKeys = new TermKeys(consulOver(proxy));
      await termKeys.check({ prefix, term: 1 });
      const check = { key: gatewayKey.term(prefix), index: must(termKeys.indexOf({ prefix, term: 1 })) };
      const progress = { key: gatewayKey.progress('earlier', prefix), index: 0, id: 'one' };
      const index =
        which === 'first' ? 0 : must(await consulOver(proxy).setText({ ...progress, value: progress.id }));

      const node = { id, node: 'earlier', address: '127.0.0.1', taggedAddresses: null, meta: null };
      await gateway.propose({ kind: 'catalog-register', node, skipNodeUpdate: false, checks: [] });
      await gateway.propose({ kind: 'zone-delegate', prefix, toNodeId: id });
      await gateway.propose({ kind: 'zone-takeover', prefix, reason: 'a test' });
      const phases = new FakePhases(ruleOf('kv', prefix, 'cutover', { term: 1, byNode: id }));
      const part = openKeyReverseReplication({ ...partContext(gateway, phases, settings), proxy });
      part.start();
      try {
        expect(await part.drained(prefix, 10_000)).toBe(true);
        const late = { key, content: { value: Buffer.from('late'), flags: 0n }, index: 0 };
        await writeTogether(consulOver(proxy), check, { ...progress, index, id: 'two' }, [late]);
        await gateway.propose(put(key, 'new'));
        expect(await part.drained(prefix, 10_000)).toBe(true);
        expect(part.contested(prefix, '', 10)).toEqual([]);
        expect(await (await fetch(`${consul.url}/v1/kv/${key}?raw`)).text()).toBe('new');
      } finally {
        await part.stop();
        proxy.close();
      }
    },
  );
});
