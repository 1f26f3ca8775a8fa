import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { oldNodeProblem } from '../../bin/old-node.ts';
import { projectRoot } from '../support/agent-process.ts';

test.each(['8.17.0', '20.20.2', '22.13.1', '23.5.0'])(
  'Node %s is too old, and told so with what to do',
  (version) => {
    expect(oldNodeProblem(version)).toMatch(`this is Node ${version}: install`);
  },
);

test.each(['22.14.0', '22.15.0', '23.6.0', '24.0.0', '100.1.0'])('Node %s will do', (version) => {
  expect(oldNodeProblem(version)).toBeUndefined();
});

test('the oldest Node is the one that package.json names', () => {
  const { engines } = JSON.parse(readFileSync(join(projectRoot(), 'package.json'), 'utf8')) as {
    readonly engines: { readonly node: string };
  };
  const [oldest, ofNextLine] = engines.node.match(/\d+\.\d+/g) ?? [];
  expect(oldNodeProblem('0.0.0')).toContain(`Node ${oldest} or later (of 23, at least ${ofNextLine})`);
});
