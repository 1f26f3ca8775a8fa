import { jest } from '@jest/globals';
import type * as fastCheck from 'fast-check';

// The suite says the same thing each time it runs: properties start from one seed. `npm run sim -- properties` draws fresh ones, and
// what it finds becomes a test of its own.
const seed = Number(process.env['GRAPEVINE_SEED'] ?? 20_261_122);

// Only the files that import fast-check load it.
jest.doMock('fast-check', () => {
  const fc = jest.requireActual<typeof fastCheck>('fast-check');
  fc.configureGlobal({ seed });
  return fc;
});
