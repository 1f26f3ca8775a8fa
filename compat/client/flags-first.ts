import { Command } from 'commander';

/** A command whose flags come before its operands, as in Consul: what follows the first operand is an operand too. */
export class FlagsFirstCommand extends Command {}
