import { expect, test } from '@jest/globals';
import type { MigrationPort } from '../../../../compat/routes/grapevine/migration-port.ts';
import { ask } from '../../../support/ask.ts';
import { StateFixture } from '../../../support/state.ts';

const migration: MigrationPort = {
  ask: (_, query) => Promise.resolve({ status: 200, body: query }),
  execute: () => Promise.reject(new Error('a question is no command')),
};

test.each([
  'plan?progress=',
  'quarantine?prefix=app&after=k&value=',
  'report?prefix=app&kind=kv&since=1h&evidence=1m&settle=1s&reveal=true',
])('the migration gets all parameters of %s, but not the token', async (path) => {
  const { body } = await ask(
    new StateFixture({ migration }),
    'GET',
    `/v1/grapevine/migration/${path}&token=secret`,
  );
  expect(JSON.parse(body)).toEqual(Object.fromEntries(new URLSearchParams(path.split('?')[1])));
});
