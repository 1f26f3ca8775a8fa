import { z } from 'zod';
import type { Requester } from '../consul/http/connection.ts';
import { bodyText, ConsulRequests } from '../consul/read/consul-requests.ts';
import { defaultBounds } from '../consul/read/http-consul-reader.ts';

export interface Permission {
  readonly resource: string;
  /** As a policy grants it. */
  readonly rule: string;
  /** What it shows. */
  readonly shows: string;
  /** Whether an assessment has no verdict without it. */
  readonly isEssential?: boolean;
}

const everyName = (resource: string): string => `${resource}_prefix "" { policy = "read" }`;

/** All that `assess` and `try` use. None of them allows a write. */
export const readPermissions: readonly Permission[] = [
  { resource: 'key', rule: everyName('key'), shows: 'keys and locks', isEssential: true },
  { resource: 'node', rule: everyName('node'), shows: 'nodes and their distances', isEssential: true },
  {
    resource: 'service',
    rule: everyName('service'),
    shows: 'services and the service mesh',
    isEssential: true,
  },
  { resource: 'session', rule: everyName('session'), shows: 'sessions' },
  { resource: 'query', rule: everyName('query'), shows: 'prepared queries' },
  { resource: 'agent', rule: everyName('agent'), shows: "the agent's version and edition" },
  { resource: 'operator', rule: 'operator = "read"', shows: 'peerings, namespaces and partitions' },
  { resource: 'acl', rule: 'acl = "read"', shows: 'policies, which a gateway needs to enforce them' },
];

const verdicts = z.array(z.object({ Allow: z.boolean() }));

/** The permissions that the token lacks. Undefined: this Consul does not tell. */
export async function lackingPermissions(consul: Requester): Promise<readonly Permission[] | undefined> {
  const questions = readPermissions.map(({ resource }) => ({
    Resource: resource,
    Segment: '',
    Access: 'read',
  }));
  const answer = await new ConsulRequests(consul).authorize(questions, defaultBounds.other);
  if (answer.kind !== 'answer' || answer.status !== 200) return undefined;
  const told = verdicts.parse(JSON.parse(bodyText(answer)));
  return readPermissions.filter((_, at) => told[at]?.Allow !== true);
}

export function lackText({ shows, rule }: Permission): string {
  return `${shows}: the token lacks \`${rule}\``;
}
