import { ruleAssert } from '../kernel/assert.ts';

/**
 * The rules of groups, which the comments cite. They are asserted where a server's state changes. A violation is a defect of this
 * program, and stops the gateway before the change is stored. Messages cannot cause one: those that would are ignored.
 * Rules 11 to 13 are kept by the gateway around a group, in src/node/groups.
 */
export const assertRule = ruleAssert('groups', {
  1: 'One vote per ballot, on disk first. A leader needs the votes of a majority.',
  2: 'Vote only for a slot that is at least as new as yours. So the winner has every chosen batch.',
  3: 'Refuse earlier ballots and older offers.',
  4: "Take a slot only if you have the group's log up to it.",
  5: 'Take a slot only if you have what it rests on in other logs.',
  6: 'Merge only what is chosen, the leader first.',
  7: 'A new leader offers its slot again under its own ballot, and serves once that is chosen.',
  8: "A consistent read needs a majority's answer to a round that began after the read came.",
  9: 'Seats change in two batches: the old and the new ones together, then the new ones.',
  10: 'A seat is a random id in the database. A wiped server counts for nothing until rule 9 gives it a seat.',
  11: 'A forwarded command names its ballot and leaves a receipt, from which a later leader answers its repetition.',
  12: "A command that comes from a leader's timers, or from its view of the members, ends with its ballot.",
  13: 'Only the merge of a slot that is on this disk may go without a flush. After a restart, reads wait until it is merged again.',
});
