import JestSequencer from '@jest/test-sequencer';

/** Short files that run long. In a new clone Jest goes by size, so it would start them last, and they would run alone. */
const longFiles = [
  /proof\/(cutovers|every-phase|large-day|ledger|reference-|report-faults|safe-steps)/,
  /packaging\/(drills|demo|fleet|systemd|tutorial|walk)/,
  /endurance\/endurance|fleet\/chaos|conformance\/(kv|light-agent)/,
  /sim\/(seeds|absences|mutations|run-seed|roaming|regions\/thirty|acl\/access)|group\/model|store\/stores/,
];

const isLong = ({ path }) => longFiles.some((pattern) => pattern.test(path));

/** Spreads the long files over the first two thirds of a run. Many of them start a large fleet, and should not start together. */
// oxlint-disable-next-line import/no-default-export -- as Jest requires
export default class Sequencer extends JestSequencer {
  sort(tests) {
    // oxlint-disable-next-line unicorn/no-array-sort -- not an array's
    const sorted = super.sort(tests);
    const long = sorted.filter(isLong);
    const order = sorted.filter((test) => !isLong(test));
    const gap = ((2 / 3) * tests.length) / long.length;
    for (const [i, test] of long.entries()) order.splice(Math.floor(i * gap), 0, test);
    return order;
  }
}
