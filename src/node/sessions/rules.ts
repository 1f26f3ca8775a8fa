import { ruleAssert } from '../../kernel/assert.ts';

/**
 * The rules of sessions and their intents, which the comments cite as T1 to T5. They are asserted where the state changes. A
 * violation is a defect of this program, and stops the gateway before the change is stored.
 */
export const assertRule = ruleAssert('sessions', {
  1: 'A session has one owner at any time: a gateway or a group. Only that owner names the next one.',
  2: 'A session is renewed only while the owners of its locks confirm it. So its next owner owns each lock, or gets an intent for it.',
  3: 'An intent stays for as long as its lock may still be granted, unless its session has ended.',
  4: "The locks of a failed owner's session are freed only after that session must have expired, unless its node has left.",
  5: 'A session whose lock was freed in that way is never renewed again.',
});
