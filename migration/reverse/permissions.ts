import type { MigrationKind } from '../../src/state/migration/phases.ts';
import { bodyText } from '../consul/read/consul-requests.ts';
import { decodeObjects } from '../consul/read/decode.ts';
import { defaultBounds } from '../consul/read/http-consul-reader.ts';
import { ConnectionError } from '../consul/http/connection.ts';
import { gatewayKeys } from '../consul/rules/gateway-keys.ts';
import type { Consul } from '../consul/consul.ts';

/** A permission as Consul's policies have it, and how Consul is asked for it. */
interface Right {
  readonly rule: string;
  readonly Resource: string;
  readonly Segment: string;
  readonly Access: 'read' | 'write' | 'write-prefix';
}

function needed(of: MigrationKind, prefix: string): readonly Right[] {
  const keys = (below: string): Right => ({
    rule: `key_prefix ${JSON.stringify(below)} { policy = "write" }`,
    Resource: 'key',
    Segment: below,
    Access: 'write-prefix',
  });
  const all = (Resource: string): Right => ({
    rule: `${Resource}_prefix "" { policy = "write" }`,
    Resource,
    Segment: '',
    Access: 'write',
  });
  return of === 'kv' ? [keys(gatewayKeys), keys(prefix), all('session')] : [all('node'), all('service')];
}

/**
 * The permissions that reverse replication needs at Consul after a cutover, and that the migration token lacks, as rules of a
 * policy. Undefined: Consul did not tell.
 */
export function missingRights(
  consul: Consul,
  of: MigrationKind,
  prefix: string,
): Promise<readonly string[] | undefined> {
  return missing(consul, needed(of, prefix));
}

/** The same for registering a node with services of these names. */
export function missingHostPermissions(
  consul: Consul,
  node: string,
  services: readonly string[],
): Promise<readonly string[] | undefined> {
  const write = (Resource: string, Segment: string): Right => ({
    rule: `${Resource} ${JSON.stringify(Segment)} { policy = "write" }`,
    Resource,
    Segment,
    Access: 'write',
  });
  // Consul takes 64 questions at a time. What is refused beyond them shows when the host is published.
  return missing(consul, [
    write('node', node),
    ...services.slice(0, 63).map((name) => write('service', name)),
  ]);
}

/** The same for delivering Consul's events. */
export function missingEventPermissions(consul: Consul): Promise<readonly string[] | undefined> {
  return missing(consul, [
    { rule: 'event_prefix "" { policy = "read" }', Resource: 'event', Segment: '', Access: 'read' },
  ]);
}

async function missing(
  consul: Consul,
  permissions: readonly Right[],
): Promise<readonly string[] | undefined> {
  const { requests } = consul;
  const questions = permissions.map(({ Resource, Segment, Access }) => ({ Resource, Segment, Access }));
  try {
    const answer = await requests.authorize(questions, defaultBounds.other);
    if (answer.kind !== 'answer') return undefined;
    // Consul responds with 401 if its ACLs are disabled.
    if (answer.status === 401) return [];
    // A server that has just started, and has no tokens until it has caught up with its log.
    if (answer.status === 403 && bodyText(answer).includes('must be bootstrapped')) return undefined;
    // Consul does not know the token.
    if (answer.status === 403) return permissions.map(({ rule }) => rule);
    // This Consul is too old for the endpoint. Missing permissions then show only during reverse replication.
    if (answer.status === 404 || answer.status === 405) return [];
    if (answer.status !== 200) return undefined;
    const told = decodeObjects(bodyText(answer));
    if (!told.ok) return undefined;
    return permissions.filter((_, i) => told.value[i]?.['Allow'] !== true).map(({ rule }) => rule);
  } catch (error) {
    if (error instanceof ConnectionError) return undefined;
    throw error;
  }
}
