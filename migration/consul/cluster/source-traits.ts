import { z } from 'zod';
import type { MigrationSource } from '../../../src/state/migration/phases.ts';
import type { Requester } from '../http/connection.ts';
import { bodyText, ConsulRequests } from '../read/consul-requests.ts';
import { defaultBounds } from '../read/http-consul-reader.ts';

// Whether gateways can stand in for this Consul at all. The functions reject when it does not respond.

const selfForm = z.object({
  Config: z.object({
    Datacenter: z.string(),
    Version: z.string().default(''),
    Partition: z.string().default(''),
  }),
});
const namesForm = z.array(z.object({ Name: z.string() }));

/** The name of Consul's datacenter. It takes no permission. */
export async function readDatacenter(consul: Requester): Promise<string> {
  const self = selfForm.safeParse(await read(consul, '/v1/agent/self'));
  if (self.success) return self.data.Config.Datacenter;
  // The list is sorted by distance, so it begins with Consul's own.
  const listed = z.tuple([z.string()], z.string()).safeParse(await read(consul, '/v1/catalog/datacenters'));
  if (listed.success) return listed.data[0];
  throw new Error(`${consul.address} names no datacenter: is it the HTTP address of a Consul agent?`);
}

/** The datacenter in the id that the fleet has stored; undefined where `migration.source_id` has another form. */
export function storedDatacenter(source: MigrationSource | undefined): string | undefined {
  return /^([a-z\d_-]+)-[\da-f]{16}$/.exec(source?.id ?? '')?.[1];
}

/** Why a Consul Enterprise cannot be migrated; undefined: it uses only the default namespace and partition, or is none. */
export async function enterpriseProblem(consul: Requester): Promise<string | undefined> {
  const self = selfForm.safeParse(await read(consul, '/v1/agent/self')).data?.Config;
  if (self !== undefined && !self.Version.includes('+ent')) return undefined;
  const [namespaces, partitions] = [
    await read(consul, '/v1/namespaces'),
    await read(consul, '/v1/partitions'),
  ];
  const used = [
    ...othersThanDefault('namespace', namesIn(namespaces)),
    ...othersThanDefault('partition', [...namesIn(partitions), self?.Partition ?? '']),
  ];
  if (used.length > 0) {
    return (
      `this Consul Enterprise has ${used.join(', ')}. Gateways have neither namespaces nor partitions: what is in them would ` +
      'not be copied, and ACL rules for them would not be enforced. Move their contents to the default ones and delete them first'
    );
  }
  return self !== undefined && [namespaces, partitions].includes(denied)
    ? 'this is Consul Enterprise, and the token may not list its namespaces and partitions, which gateways do not have: give it operator:read'
    : undefined;
}

function namesIn(list: unknown): readonly string[] {
  return namesForm.safeParse(list).data?.map(({ Name }) => Name) ?? [];
}

function othersThanDefault(what: string, names: readonly string[]): readonly string[] {
  const others = new Set(names.filter((name) => name !== '' && name !== 'default'));
  return [...others].map((name) => `the ${what} ${JSON.stringify(name)}`);
}

const denied = Symbol('denied');

/** Undefined: there is no such endpoint, or it is not JSON. */
async function read(consul: Requester, path: string): Promise<unknown> {
  const requests = new ConsulRequests(consul);
  const answer = requests.expectWhole(await requests.get(path, defaultBounds.other), path);
  if (answer.status === 403) return denied;
  if (answer.status >= 500 && answer.status !== 501) requests.expect200(answer, path);
  try {
    return answer.status === 200 ? JSON.parse(bodyText(answer)) : undefined;
  } catch {
    return undefined;
  }
}
