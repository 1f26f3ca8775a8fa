import { expect, test } from '@jest/globals';
import { consulTypes } from '../../../cli/fleet/snapshot-records.ts';
import { consulTables } from './consul-tables.ts';

test("every type of record in Consul's snapshot is copied, named or of no use to a client, and only one of these", () => {
  const decided = Object.values(consulTables).flatMap((names) => names.split(' '));
  expect(decided.toSorted()).toEqual(consulTypes.toSorted());
});
