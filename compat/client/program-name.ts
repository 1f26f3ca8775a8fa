import { basename } from 'node:path';

/** The name of the link by which the program was called. As `consul` it prints and exits as Consul does. */
export function calledAsConsul(entryFile = process.argv[1] ?? ''): boolean {
  return basename(entryFile) === 'consul';
}

/** As it is typed, for messages that name a command. */
export function programName(): string {
  return calledAsConsul() ? 'consul' : 'grapevine';
}

/** `Consul` or `Grapevine`, for messages. */
export function productName(): string {
  return calledAsConsul() ? 'Consul' : 'Grapevine';
}
