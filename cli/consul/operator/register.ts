import type { Command } from 'commander';
import { addGroup } from '../command.ts';
import { addAutopilot } from './autopilot.ts';
import { addRaft } from './raft.ts';
import { addUsage } from './usage.ts';

export function registerOperator(program: Command): void {
  const operator = addGroup(
    program,
    'operator',
    "Show what Consul's operators look at",
    'All gateways show as peers. The voters and the leader are those of the root zone: see `group list`.',
  );
  for (const add of [addAutopilot, addRaft, addUsage]) add(operator);
}
