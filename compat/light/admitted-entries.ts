import { bytesEqual } from '../../src/kernel/codec.ts';
import type { HostEntries } from '../../src/state/catalog/attached-nodes.ts';
import { checkValue, getCheck, getService, serviceValue } from '../../src/state/catalog/catalog.ts';
import { catalogKey } from '../../src/state/catalog/key.ts';
import type { Row, RowView } from '../../src/state/store.ts';
import { encodeValue, type CheckValue, type ServiceValue } from '../../src/state/values.ts';
import { nameCharsMax } from '../../src/state/write-limits.ts';
import type { Resolution } from '../acl/access-control.ts';
import { callerOf, deniedText, servicesOf, type Written } from '../acl/permissions.ts';
import type { Blocked, HostState, WithToken } from './protocol.ts';

export type Resolve = (secret: string) => Resolution | Promise<Resolution>;

export interface Admitted {
  readonly entries: HostEntries;
  readonly blocked: readonly Blocked[];
  /** The permissions of a token are not known now. */
  readonly isPending: boolean;
}

/** Why a token may not write all of these; undefined if it may. */
export function writeProblem(resolution: Resolution, written: readonly Written[]): string | undefined {
  const caller = callerOf(resolution);
  if (caller.refusal !== undefined) return caller.refusal.message;
  const lacking = written.find(([resource, name]) => !caller.permissions.allows(resource, name, 'write'));
  return lacking && deniedText(caller, lacking[0], 'write', lacking[1]);
}

/**
 * What a host may publish of its state. An entry that differs from the catalog needs the permission of its token. Without it the
 * catalog keeps what it has, as in Consul. Removing an entry needs only the permission on the node. Entries that
 * were admitted `before`, and were not sent again, are not looked at.
 */
export async function admittedEntries(
  view: RowView,
  state: HostState,
  resolve: Resolve,
  before?: HostEntries,
): Promise<Admitted> {
  const known = new Set<object>([...(before?.services ?? []), ...(before?.checks ?? [])]);
  const { node } = state.node;
  const blocked: Blocked[] = [];
  let isPending = false;
  const admit = async <T extends ServiceValue | CheckValue>(
    { value, token }: WithToken<T>,
    entry: Omit<Blocked, 'why'>,
    written: readonly Written[],
    existing: Row | undefined,
    decode: (row: Row) => T,
  ): Promise<readonly T[]> => {
    if (existing?.value && bytesEqual(existing.value, encodeValue(value))) return [value];
    const name = 'service' in value ? value.service : '';
    if (existing === undefined && Math.max(catalogKey(node, entry.id).length, name.length) > nameCharsMax) {
      blocked.push({ ...entry, why: `its name has more than ${nameCharsMax} characters` });
      return [];
    }
    const resolution = await resolve(token);
    const why = writeProblem(resolution, written);
    if (why === undefined) return [value];
    blocked.push({ ...entry, why });
    isPending ||= resolution.kind === 'unavailable';
    return existing === undefined ? [] : [decode(existing)];
  };
  const services = await Promise.all(
    state.services.map(async (each) => {
      if (known.has(each.value)) return [each.value];
      const { id } = each.value;
      const existing = getService(view, node, id);
      return admit(each, { what: 'service', id }, servicesOf(each.value), existing, serviceValue);
    }),
  );
  const names = new Map(services.flat().map(({ id, service }) => [id.toLowerCase(), service]));
  const hasService = ({ serviceId }: { readonly serviceId: string }): boolean =>
    serviceId === '' || names.has(serviceId.toLowerCase());
  const checks = await Promise.all(
    state.checks
      .filter(({ value }) => hasService(value))
      .map(async (each) => {
        if (known.has(each.value)) return [each.value];
        const { checkId: id, serviceId } = each.value;
        const service = names.get(serviceId.toLowerCase());
        const written: Written = service === undefined ? ['node', node] : ['service', service];
        return admit(each, { what: 'check', id }, [written], getCheck(view, node, id), checkValue);
      }),
  );
  const entries = { node: state.node, services: services.flat(), checks: checks.flat().filter(hasService) };
  return { entries, blocked, isPending };
}

/**
 * What a host may publish without `node:write`: the entries that it had, with the present status and output of their checks. So a
 * service that dies still turns critical, and a critical check cannot be dropped.
 */
export function withCheckStates(published: HostEntries, { checks }: HostState): HostEntries {
  const reported = new Map(checks.map(({ value }) => [value.checkId, value]));
  return {
    ...published,
    checks: published.checks.map((check) => {
      const { status, output } = reported.get(check.checkId) ?? check;
      return { ...check, status, output };
    }),
  };
}
