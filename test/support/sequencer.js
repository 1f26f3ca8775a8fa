import { readFileSync } from 'node:fs';
import { relative } from 'node:path';
import JestSequencer from '@jest/test-sequencer';

const stages = JSON.parse(readFileSync(new URL('../stages.json', import.meta.url), 'utf8'));
const seconds = new Map(Object.values(stages).flatMap((files) => Object.entries(files)));

const secondsOf = ({ context, path }) => seconds.get(relative(context.config.rootDir, path)) ?? 0;

/** Starts the longest files first, so that none runs alone at the end. In a new clone, Jest itself knows only their sizes. */
// oxlint-disable-next-line import/no-default-export -- as Jest requires
export default class Sequencer extends JestSequencer {
  sort(tests) {
    // oxlint-disable-next-line unicorn/no-array-sort -- not an array's
    return super.sort(tests).toSorted((a, b) => secondsOf(b) - secondsOf(a));
  }
}
