import {
  isJsonObject,
  parseJson,
  renderJson,
  type JsonObject,
  type JsonValue,
} from '../../../../compat/wire/go-json.ts';
import type { NodeNames } from '../../../consul/rules/gateway-names.ts';
import { forEach, type Steps } from '../../../../src/kernel/steps.ts';
import { ArraySlicer } from '../../../consul/read/decode-in-slices.ts';
import { isGatewayKey } from '../../../consul/rules/gateway-keys.ts';
import type { Question } from './question.ts';

/** A response as one side gave it. */
export interface SideAnswer {
  readonly status: number;
  /** X-Consul-Index; 0 when there was none. */
  readonly index: number;
  readonly body: Uint8Array | string;
  readonly contentType: string | undefined;
}

/** One entry of a response: a key, a node, a service or a check. */
export interface NormalizedEntry {
  /** Without what the ignore rules leave out. */
  readonly content: string;
  /** As `content`, with what the ignore rules leave out. */
  readonly strict: string;
  /** As `content`, without the Status of a check. Left out where there is none. */
  readonly withoutStatus?: string;
  /** Empty: the response does not show flags. */
  readonly flags: string;
  readonly session: string;
  readonly lockIndex: number;
  /** Consul's ModifyIndex of a key. Undefined: not known, or no key. */
  readonly version: number | undefined;
  readonly length: number;
}

/** A response in a form in which equal content is equal text, whichever side gave it. */
export interface NormalizedAnswer {
  readonly status: number;
  readonly index: number;
  readonly contentType: string | undefined;
  readonly entries: ReadonlyMap<string, NormalizedEntry>;
  /** Whether the order of the entries means something. */
  readonly isOrdered: boolean;
  /** Entries that the ignore rules leave out as a whole. Where both sides differ in them, the response counts as ignored. */
  readonly leftOut: string;
}

export interface NormalizeContext {
  /** Node names of the fleet's gateways, in lower case. These nodes are left out: they are no copies. */
  readonly gatewayNodes: NodeNames;
  /** For responses of a gateway: Consul's ModifyIndex behind the index that the gateway shows for a key. */
  readonly gatewayVersion?: (key: string, shownIndex: number) => number | undefined;
  /** Gets each check of a list, unless its entry is left out. */
  readonly onCheck?: (check: JsonObject) => void;
}

/** Undefined: the body is not what this endpoint returns, but for instance a proxy's error page. */
export function* normalizeAnswer(
  question: Question,
  answer: SideAnswer,
  context: NormalizeContext,
): Steps<NormalizedAnswer | undefined> {
  const { status, index, body } = answer;
  const contentType = answer.contentType?.split(';', 1)[0]?.trim().toLowerCase();
  const none: NormalizedAnswer = {
    status,
    index,
    contentType,
    entries: new Map(),
    isOrdered: false,
    leftOut: '',
  };
  // For a key that is not there 404 is the true response, without entries.
  if (status === 404 && question.of === 'kv') return none;
  if (status !== 200) return { ...none, entries: new Map([['', textEntry(textOf(body))]]) };
  const content = yield* contentOf(question, answer, context);
  return content && { ...none, ...content };
}

/** The response reduced to at most one entry, so that a long response is not kept in memory. */
export function withEntry(answer: NormalizedAnswer, id: string): NormalizedAnswer {
  const entry = answer.entries.get(id);
  return { ...answer, entries: new Map(entry === undefined ? [] : [[id, entry]]), leftOut: '' };
}

type Content = Pick<NormalizedAnswer, 'entries' | 'isOrdered' | 'leftOut'>;

function* contentOf(
  question: Question,
  answer: SideAnswer,
  context: NormalizeContext,
): Steps<Content | undefined> {
  const { body } = answer;
  switch (question.form) {
    case 'kv-raw':
      return { entries: rawEntry(question, answer, context), isOrdered: false, leftOut: '' };
    case 'kv-entries':
      return yield* keyEntries(body, context);
    case 'kv-names':
      return yield* nameEntries(body);
    case 'catalog-list':
      return yield* catalogEntries(question, body, context);
    case 'catalog-services': {
      const json = parseJson(textOf(body));
      return json.ok && isJsonObject(json.value) ? yield* serviceNames(json.value) : undefined;
    }
    case 'catalog-node': {
      const json = parseJson(textOf(body));
      return json.ok ? yield* nodeEntries(json.value, context) : undefined;
    }
  }
}

/** Decodes an array slice by slice, and uses one item in each step. False: the body is no array. */
function* eachItem(body: SideAnswer['body'], use: (item: JsonValue) => void): Steps<boolean> {
  function* useSlice(text: string): Steps<boolean> {
    const json = parseJson(text);
    if (!json.ok || !Array.isArray(json.value)) return false;
    yield* forEach(json.value, use);
    return true;
  }
  const slicer = new ArraySlicer();
  for (const text of slicer.add(typeof body === 'string' ? Buffer.from(body) : body)) {
    if (!(yield* useSlice(text))) return false;
    yield;
  }
  return yield* useSlice(slicer.rest());
}

function rawEntry(
  question: Question,
  answer: SideAnswer,
  context: NormalizeContext,
): ReadonlyMap<string, NormalizedEntry> {
  const key = question.key ?? '';
  const { body, index } = answer;
  const content = Buffer.from(body).toString('base64');
  const version = context.gatewayVersion === undefined ? index : context.gatewayVersion(key, index);
  return new Map([[key, { ...textEntry(content), version }]]);
}

function* keyEntries(body: SideAnswer['body'], context: NormalizeContext): Steps<Content | undefined> {
  const entries = new Map<string, NormalizedEntry>();
  const leftOut: string[] = [];
  const isList = yield* eachItem(body, (item) => {
    if (!isJsonObject(item)) return;
    const {
      Key: key,
      Value: value,
      Flags: flags,
      Session: session,
      LockIndex: lockIndex,
      ModifyIndex: shown,
    } = item;
    const name = shownText(key);
    if (isGatewayKey(name)) {
      leftOut.push(name);
      return;
    }
    const content = typeof value === 'string' ? value : '';
    const index = Number(shown ?? 0);
    entries.set(name, {
      content,
      strict: value === '' ? '=' : content,
      flags: shownText(flags ?? 0),
      session: typeof session === 'string' ? session : '',
      lockIndex: Number(lockIndex ?? 0),
      version: context.gatewayVersion === undefined ? index : context.gatewayVersion(name, index),
      length: Math.floor((content.length * 3) / 4),
    });
  });
  return isList ? { entries, isOrdered: true, leftOut: leftOut.join('\n') } : undefined;
}

function* nameEntries(body: SideAnswer['body']): Steps<Content | undefined> {
  const entries = new Map<string, NormalizedEntry>();
  const leftOut: string[] = [];
  const entry = textEntry('');
  const isList = yield* eachItem(body, (item) => {
    const name = shownText(item);
    if (isGatewayKey(name)) leftOut.push(name);
    else entries.set(name, entry);
  });
  return isList ? { entries, isOrdered: true, leftOut: leftOut.join('\n') } : undefined;
}

function* catalogEntries(
  question: Question,
  body: SideAnswer['body'],
  context: NormalizeContext,
): Steps<Content | undefined> {
  const entries = new Map<string, NormalizedEntry>();
  const leftOut: string[] = [];
  const isList = yield* eachItem(body, (item) => {
    const object = isJsonObject(item) ? item : { value: item };
    const { node, service, check } = namesIn(object);
    if (context.gatewayNodes.has(node) || isSourceServer(object)) {
      leftOut.push(comparedText(object));
      return;
    }
    let id = `${node}/${service}/${check}`;
    while (entries.has(id)) id += '+';
    entries.set(id, catalogEntry(object));
    const checks = object['Checks'];
    for (const each of Array.isArray(checks) ? checks : [object])
      if (isJsonObject(each) && 'CheckID' in each) context.onCheck?.(each);
  });
  if (question.near) leftOut.push([...entries.keys()].join('\n'));
  return isList ? { entries, isOrdered: false, leftOut: leftOut.toSorted().join('\n') } : undefined;
}

function* serviceNames(services: JsonObject): Steps<Content> {
  const entries = new Map<string, NormalizedEntry>();
  yield* forEach(Object.keys(services), (name) => {
    const tags = services[name];
    const sorted = Array.isArray(tags) ? tags.map(String).toSorted() : [];
    if (name !== 'consul') entries.set(name, textEntry(JSON.stringify(sorted)));
  });
  return { entries, isOrdered: false, leftOut: renderJson(services['consul'] ?? null) };
}

/** The endpoints return `null`, or a node with its services: in an object by id, or in a list. */
function* nodeEntries(value: JsonValue, context: NormalizeContext): Steps<Content> {
  const entries = new Map<string, NormalizedEntry>();
  if (!isJsonObject(value) || !isJsonObject(value['Node'])) return { entries, isOrdered: false, leftOut: '' };
  if (context.gatewayNodes.has(shownText(value['Node']['Node']).toLowerCase())) {
    return { entries, isOrdered: false, leftOut: comparedText(value) };
  }
  entries.set('node', catalogEntry(value['Node']));
  const services = value['Services'];
  const list = Array.isArray(services) ? services : isJsonObject(services) ? Object.values(services) : [];
  const leftOut: string[] = [];
  yield* forEach(list, (service) => {
    if (!isJsonObject(service)) return;
    if (isSourceServer(service)) leftOut.push(comparedText(service));
    else entries.set(`service/${shownText(service['ID'])}`, catalogEntry(service));
  });
  return { entries, isOrdered: false, leftOut: leftOut.toSorted().join('\n') };
}

function namesIn(object: JsonObject): { node: string; service: string; check: string } {
  const node = isJsonObject(object['Node']) ? object['Node']['Node'] : object['Node'];
  const nested = object['Service'];
  const service = isJsonObject(nested) ? nested['ID'] : object['ServiceID'];
  return {
    node: shownText(node).toLowerCase(),
    service: shownText(service),
    check: shownText(object['CheckID']),
  };
}

/** Whether it is the service `consul` or one of its checks. These are Consul's servers, which are not copied. */
function isSourceServer(object: JsonObject): boolean {
  const nested = object['Service'];
  return (isJsonObject(nested) ? nested['Service'] : (nested ?? object['ServiceName'])) === 'consul';
}

function catalogEntry(object: JsonObject): NormalizedEntry {
  const content = comparedText(object);
  const withoutStatus = renderJson(canonical(object, true, new Set([...ignoredFields, 'Status'])));
  return {
    ...textEntry(content),
    strict: renderJson(canonical(object, false, new Set())),
    ...(withoutStatus === content ? {} : { withoutStatus }),
  };
}

function comparedText(object: JsonObject): string {
  return renderJson(canonical(object, true, ignoredFields));
}

/** Left out at any depth, also of what users wrote: each side numbers its own entries. */
const indexFields: ReadonlySet<string> = new Set(['CreateIndex', 'ModifyIndex', 'LockIndex']);

/** Fields of catalog entries that only say where an entry came from, and the free text of a check. */
const ignoredFields: ReadonlySet<string> = new Set(['Datacenter', 'Namespace', 'Partition', 'Output']);

/**
 * Fields that some versions of Consul show when they are empty, and others leave out. That is no difference between the sides,
 * not even an ignored one.
 */
const versionFields: ReadonlySet<string> = new Set([
  'Port',
  'PeerName',
  'Mode',
  'ServiceSocketPath',
  'ServiceLocality',
  'Interval',
  'Timeout',
  'ExposedPort',
]);

/** Maps that users fill: an empty text in them is not the same as none. */
const userMaps: ReadonlySet<string> = new Set(['Meta', 'NodeMeta', 'ServiceMeta']);

/** Sorts fields and checks by name, and leaves out indexes and `ignored` fields. `dropZeros`: empty fields, too. */
function canonical(value: JsonValue, dropZeros: boolean, ignored: ReadonlySet<string>): JsonValue {
  if (Array.isArray(value)) {
    const items = value.map((item) => canonical(item, dropZeros, ignored));
    const isChecks = items.length > 0 && items.every((item) => isJsonObject(item) && 'CheckID' in item);
    return isChecks ? items.toSorted((a, b) => (checkId(a) < checkId(b) ? -1 : 1)) : items;
  }
  if (!isJsonObject(value)) return value;
  const kept: Record<string, JsonValue> = {};
  for (const name of Object.keys(value).toSorted()) {
    if (indexFields.has(name) || ignored.has(name)) continue;
    const own = value[name] ?? null;
    const field = userMaps.has(name) ? canonical(own, false, new Set()) : canonical(own, dropZeros, ignored);
    if (!(dropZeros || versionFields.has(name)) || !isZero(field)) kept[name] = field;
  }
  return kept;
}

function checkId(value: JsonValue): string {
  return isJsonObject(value) ? `${shownText(value['Node'])}/${shownText(value['CheckID'])}` : '';
}

function isZero(value: JsonValue): boolean {
  if (value === null || value === '' || value === 0 || value === false) return true;
  if (Array.isArray(value)) return value.length === 0;
  return isJsonObject(value) && Object.keys(value).length === 0;
}

function textEntry(content: string): NormalizedEntry {
  const shared = { flags: '', session: '', lockIndex: 0, version: undefined };
  return { content, strict: content, ...shared, length: content.length };
}

function textOf(body: Uint8Array | string): string {
  return typeof body === 'string' ? body : Buffer.from(body).toString('utf8');
}

/** A name as text. A value that is no name becomes its JSON, so that it is not taken for another entry's name. */
function shownText(value: JsonValue | undefined): string {
  if (value === undefined || value === null) return '';
  return typeof value === 'object' ? renderJson(value) : String(value);
}
