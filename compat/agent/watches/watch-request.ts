import { eventIndex } from '../../events/user-event.ts';
import type { WatchConfig } from '../../config/resolve-watches.ts';
import { type JsonObject, type JsonValue, isJsonObject } from '../../wire/go-json.ts';

/** Where a watch looks, without the parameters of the wait. */
export function pathOf({ type, datacenter, given }: WatchConfig): string {
  const query = new URLSearchParams(datacenter === '' ? {} : { dc: datacenter });
  const text = (name: string): string => encodeURIComponent(String(given[name] ?? ''));
  if (given['stale'] === true) query.set('stale', '');
  if (given['passingonly'] === true) query.set('passing', '');
  if (given['filter'] !== undefined) query.set('filter', String(given['filter']));
  if (type === 'event' && given['name'] !== undefined) query.set('name', String(given['name']));
  if (type === 'keyprefix') query.set('recurse', '');
  for (const tag of [given['tag'] ?? []].flat()) query.append('tag', String(tag));
  const paths: Readonly<Record<WatchConfig['type'], string>> = {
    key: `/v1/kv/${keyPath(given['key'])}`,
    keyprefix: `/v1/kv/${keyPath(given['prefix'])}`,
    services: '/v1/catalog/services',
    nodes: '/v1/catalog/nodes',
    service: `/v1/health/service/${text('service')}`,
    checks:
      given['service'] === undefined
        ? `/v1/health/state/${text('state') || 'any'}`
        : `/v1/health/checks/${text('service')}`,
    event: '/v1/event/list',
    agent_service: `/v1/agent/service/${text('service_id')}`,
  };
  return `${paths[type]}?${query.toString()}`;
}

function keyPath(key: unknown): string {
  return String(key).replace(/^\//, '').split('/').map(encodeURIComponent).join('/');
}

/** What the handler gets of a response: the data of Consul's Go client. `before` is the index that was seen before, if any. */
export function dataOf(type: WatchConfig['type'], answer: JsonValue, before: string | undefined): JsonValue {
  if (type === 'keyprefix' && Array.isArray(answer)) return (answer as readonly JsonObject[]).map(pairOf);
  if (type === 'key' && Array.isArray(answer)) return pairOf((answer as readonly JsonObject[])[0] ?? {});
  if (type === 'event' && Array.isArray(answer)) {
    const events = answer as readonly JsonValue[];
    const last = events.findIndex(
      (event) => isJsonObject(event) && String(eventIndex(event['ID'] as string)) === before,
    );
    return events.slice(last + 1);
  }
  return answer;
}

function pairOf(pair: JsonObject): JsonObject {
  const { Key, CreateIndex, ModifyIndex, LockIndex, Flags, Value, Session } = pair;
  return {
    Key: Key ?? '',
    CreateIndex: CreateIndex ?? 0,
    ModifyIndex: ModifyIndex ?? 0,
    LockIndex: LockIndex ?? 0,
    Flags: Flags ?? 0,
    Value: Value ?? null,
    Session: Session ?? '',
  };
}
