import { ruleAssert } from '../kernel/assert.ts';

/**
 * The rules of replication. They are asserted where the state changes. A violation is a defect of this program, and stops the
 * gateway before the change is stored. Messages cannot cause one: those that would are ignored.
 */
export const assertRule = ruleAssert('replication', {
  1: "Only its writer extends a log. What a peer says of this gateway's log is never merged.",
  2: 'A gateway publishes only entries that are in its log.',
  3: 'An entry that was merged counts as seen, and one that was deferred does not.',
  4: 'What was seen stays seen, until its log is removed or this gateway takes a new origin.',
  5: 'A head proves freshness only once every entry up to it is seen.',
});
