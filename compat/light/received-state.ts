import { checkValue, getCheck } from '../../src/state/catalog/catalog.ts';
import type { RowView } from '../../src/state/store.ts';
import { jsonBytes, protocolBytesMax, type HostChanges, type HostState, type SentCheck } from './protocol.ts';

/** For all outputs of one host. */
const outputsLengthMax = 64 * 1024 * 1024;
/** About what stands for a deferred output in a request. */
const placeholderLength = 100;
const omittedText = 'The outputs of this host exceed 64 MiB: /v1/agent/checks on the host has this one';

/** Until a deferred output arrives the catalog keeps the one that it has, so a move rewrites no check. */
export function withKeptOutputs<T extends HostState>(view: RowView, state: T): T {
  const checks = state.checks.map((check) => {
    const { value, token, isOutputDeferred } = check;
    const row = isOutputDeferred && getCheck(view, value.node, value.checkId);
    const existing = row && checkValue(row);
    return existing?.status === value.status && existing.serviceId === value.serviceId
      ? { value: { ...value, output: existing.output }, token }
      : check;
  });
  return { ...state, checks };
}

/** Undefined: without their outputs the entries no longer fit into one request, which the host needs to attach. */
export function changedState(before: HostState, changes: HostChanges): HostState | undefined {
  const services = merged(
    before.services,
    changes.services,
    changes.removedServices,
    ({ value }) => value.id,
  );
  const all = merged(before.checks, changes.checks, changes.removedChecks, ({ value }) => value.checkId);
  if (
    jsonBytes([
      services,
      all.map((check) => withOutput(check, check.value.output.slice(0, placeholderLength))),
    ]) > protocolBytesMax
  )
    return undefined;
  let room = outputsLengthMax;
  const checks = all.map((check) => {
    if (check.value.output.length > room) return withOutput(check, omittedText);
    room -= check.value.output.length;
    return check;
  });
  return { node: changes.node, services, checks };
}

const withOutput = ({ value, token }: SentCheck, output: string): SentCheck => ({
  value: { ...value, output },
  token,
});

/** As in the catalog, the case of an id does not count. */
function merged<T>(
  before: readonly T[],
  changed: readonly T[],
  removed: readonly string[],
  idOf: (entry: T) => string,
): readonly T[] {
  const outdated = new Set([...removed, ...changed.map(idOf)].map((id) => id.toLowerCase()));
  return [...before.filter((entry) => !outdated.has(idOf(entry).toLowerCase())), ...changed];
}
