import type { Additions, HostEntries } from '../../src/state/catalog/attached-nodes.ts';
import { getCheck, getService } from '../../src/state/catalog/catalog.ts';
import type { RowView } from '../../src/state/store.ts';
import { admittedEntries, type Resolve } from './admitted-entries.ts';
import type { HostState } from './protocol.ts';

/** Whether the catalog lacks some of a host's entries. */
export function lacksEntries(view: RowView, { node: { node }, services, checks }: HostEntries): boolean {
  return (
    services.some(({ id }) => getService(view, node, id) === undefined) ||
    checks.some(({ checkId }) => getCheck(view, node, checkId) === undefined)
  );
}

/**
 * The entries that may be added to the catalog, by what their tokens may do now. An operator may have deleted a token since its
 * service was admitted, and deregistered the service.
 */
export async function registrable(view: RowView, state: HostState, resolve: Resolve): Promise<Additions> {
  const { node } = state.node;
  const services = state.services.filter(({ value }) => getService(view, node, value.id) === undefined);
  const checks = state.checks.filter(({ value }) => getCheck(view, node, value.checkId) === undefined);
  // A check needs its service in the list.
  const present = state.services.filter((each) => !services.includes(each)).map(({ value }) => value);
  const known = { node: state.node, services: present, checks: [] };
  const { entries, blocked } = await admittedEntries(view, { ...state, checks }, resolve, known);
  const isAllowed = (what: string, id: string): boolean =>
    !blocked.some((each) => each.what === what && each.id === id);
  return {
    services: services.map(({ value }) => value.id).filter((id) => isAllowed('service', id)),
    checks: entries.checks.map(({ checkId }) => checkId).filter((id) => isAllowed('check', id)),
  };
}
