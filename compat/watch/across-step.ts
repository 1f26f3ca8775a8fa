import { isJsonObject, type JsonValue } from '../wire/go-json.ts';
import type { IndexStep } from '../../src/state/migration/rollbacks.ts';

// A step of a migration changes which side serves a watch. The same data then has other indexes, which is no reason to run a handler.

/** A gateway's indexes are clock readings in microseconds. Consul counts its writes, and never gets this far. */
const gatewayIndexMin = 1e15;

/** Consul's catalog does not get the last two from the gateways. */
const uncompared: ReadonlySet<string> = new Set(['CreateIndex', 'ModifyIndex', 'Interval', 'Timeout']);

/** What a watch has read. */
export interface Watched {
  readonly index: string;
  readonly data: JsonValue;
}

/** An entry that has another index, and is otherwise the same. */
interface IndexChange {
  readonly from: number;
  readonly to: number;
  readonly isLocked: boolean;
}

/**
 * Whether the data is equal, and a step explains every index that differs. Any other new index shows a write, such as that of a key
 * which was deleted and created again. `rollbacks` is called only if it can decide.
 */
export async function isSameAcrossStep(
  before: Watched,
  now: Watched,
  rollbacks: () => Promise<readonly IndexStep[]> = () => Promise.resolve([]),
): Promise<boolean> {
  const changes = indexChanges(before.data, now.data);
  if (changes === undefined) return false;
  if (changes.length === 0) return areOfTwoSides(Number(before.index), Number(now.index));
  const onOneSide = changes.filter(({ from, to }) => !areOfTwoSides(from, to));
  const recent = onOneSide.length === 0 ? [] : await rollbacks();
  return onOneSide.every((change) => recent.some((step) => explains(step, change)));
}

/** After a rollback the gateways copy from Consul what they had written to it: the writes of the cutover, and all locks. */
function explains(step: IndexStep, { from, to, isLocked }: IndexChange): boolean {
  if ('floor' in step) return from < to && to === step.floor;
  const { cutoverMs, rollbackMs } = step;
  return (isLocked || from >= cutoverMs * 1000) && from < rollbackMs * 1000 && to >= rollbackMs * 1000;
}

/** Undefined: more than indexes differ. */
function indexChanges(before: JsonValue, now: JsonValue): readonly IndexChange[] | undefined {
  const changes: IndexChange[] = [];
  const isSame = (a: JsonValue | undefined, b: JsonValue | undefined, field = ''): boolean => {
    if (a === b || uncompared.has(field)) return true;
    if (field === 'Meta') return mapText(a, 'consul-version') === mapText(b, 'consul-version');
    if (isList(a) && isList(b)) {
      const [left, right] = [a.filter(isOnBothSides), b.filter(isOnBothSides)];
      return left.length === right.length && left.every((each, at) => isSame(each, right[at]));
    }
    if (!isJsonObject(a) || !isJsonObject(b)) return isEmpty(a) && isEmpty(b);
    const [from, to] = [Number(a['ModifyIndex'] ?? 0), Number(b['ModifyIndex'] ?? 0)];
    if (from !== to) changes.push({ from, to, isLocked: Boolean(a['Session']) });
    return Object.keys({ ...a, ...b }).every((name) => isSame(a[name], b[name], name));
  };
  const isServiceList = isJsonObject(now) && Object.values(now).every(isList);
  return (isServiceList ? mapText(before) === mapText(now) : isSame(before, now)) ? changes : undefined;
}

function areOfTwoSides(a: number, b: number): boolean {
  return Math.min(a, b) < gatewayIndexMin && Math.max(a, b) >= gatewayIndexMin;
}

function isList(value: JsonValue | undefined): value is readonly JsonValue[] {
  return Array.isArray(value);
}

/** Only Consul has the check that marks a swapped host. */
function isOnBothSides(entry: JsonValue): boolean {
  return !isJsonObject(entry) || entry['CheckID'] !== 'grapevine-health';
}

/** An older Consul lacks the fields of later versions, which the gateways show as empty. */
function isEmpty(value: JsonValue | undefined): boolean {
  return !value || (typeof value === 'object' && Object.values(value).every(isEmpty));
}

/** For a map whose names are data: metadata, or services with their tags, which Consul lists in any order. */
function mapText(map: JsonValue | undefined, ignored?: string): string {
  return Object.entries(isJsonObject(map) ? map : {})
    .filter(([name]) => name !== ignored)
    .map(([name, value]) => JSON.stringify([name, isList(value) ? value.map(String).toSorted() : value]))
    .toSorted()
    .join();
}
