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
    'A fleet has no Raft: its gateways show as the peers, the owner of the root zone as their leader.',
  );
  for (const add of [addAutopilot, addRaft, addUsage]) add(operator);
}
