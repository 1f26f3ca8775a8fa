import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { oldNodeProblem } from '../../bin/old-node.ts';
import { projectRoot } from '../support/agent-process.ts';

test.each(['8.17.0', '20.20.2', '24.18.1', '25.9.0'])(
  'Node %s is too old, and told so with what to do',
  (version) => {
    expect(oldNodeProblem(version)).toMatch(`this is Node ${version}: install`);
  },
);

test.each(['26.0.0', '27.1.0', '100.1.0'])('Node %s will do', (version) => {
  expect(oldNodeProblem(version)).toBeUndefined();
});

test('the oldest Node is the one that package.json names', () => {
  const { engines } = JSON.parse(readFileSync(join(projectRoot(), 'package.json'), 'utf8')) as {
    readonly engines: { readonly node: string };
  };
  expect(oldNodeProblem('0.0.0')).toContain(`Node ${engines.node.replace('>=', '')} or later,`);
});
