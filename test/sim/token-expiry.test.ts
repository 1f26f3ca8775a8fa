import { expect, test } from '@jest/globals';
import { must } from '../../src/kernel/assert.ts';
import { play } from './lib/scene.ts';

test.each([1, -1])('a token of Consul expires on time at a server whose clock is wrong by %d h', (hours) =>
  play(async ({ fleet, owner, other, pass }) => {
    other.clock.step(hours * 3600e6);
    await pass(5000);
    const ExpirationTime = new Date(owner.now.wallUs / 1000 + 3000).toISOString();
    const token = { status: 200, body: Buffer.from(JSON.stringify({ AccessorID: 'a', ExpirationTime })) };
    const { source } = fleet.migration;
    const serve = source.serve.bind(source);
    source.serve = (method, path, body, reply) =>
      serve(method, path, body, (answer) =>
        reply(path.startsWith('/v1/acl/token/self') ? { ...answer, ...token } : answer),
      );
    const kinds: string[] = [];
    for (let i = 0; i < 3; i++) {
      must(fleet.migration.process(other)).resolve('secret', ({ kind }) => kinds.push(kind));
      await pass(2000);
    }
    source.serve = serve;
    expect(kinds).toEqual(['caller', 'caller', 'refused']);
  }, 3),
);
