import { isLosslessNumber, parse, stringify } from 'lossless-json';
import { type Answer, headerOf } from './exchange.ts';
import { type Correspondence, shown } from './correspondence.ts';
import type { StepOptions } from './scenario.ts';

export interface Difference {
  /** The place of the difference: `status`, `outcome`, `header NAME`, `body` or `body PATH`. */
  readonly at: string;
  readonly detail: string;
}

// These headers describe the connection or contain the time of day.
const headersNotCompared = new Set(['date', 'connection', 'keep-alive', 'transfer-encoding']);
const indexFields = new Set(['CreateIndex', 'ModifyIndex', 'Index']);
const indexInText = /(?<=\bmodify index |\bmodify index \d+ != )\d+/g;

/** All differences between two answers to the same step, except for ids and indexes that correspond. */
export function compareAnswers(
  a: Answer,
  b: Answer,
  known: Correspondence,
  options: StepOptions,
  where: string,
): Difference[] {
  const found: Difference[] = [];
  if (a.status !== b.status) found.push({ at: 'status', detail: `${a.status} against ${b.status}` });
  found.push(...compareHeaders(a, b, known, options, where), ...compareBodies(a, b, known, options, where));
  return found;
}

function compareHeaders(
  a: Answer,
  b: Answer,
  known: Correspondence,
  options: StepOptions,
  where: string,
): Difference[] {
  const headersA = groupHeaders(a);
  const headersB = groupHeaders(b);
  const found: Difference[] = [];
  for (const name of new Set([...headersA.keys(), ...headersB.keys()])) {
    const valueA = headersA.get(name);
    const valueB = headersB.get(name);
    if (name === 'Content-Length' && matchesAny('$', options.ignore)) continue;
    // A gateway sends the Content-Length of long answers, Consul does not (known-differences.ts).
    if (name === 'Content-Length' && [a, b].some((each) => headerOf(each, 'Transfer-Encoding') === 'chunked'))
      continue;
    const detail =
      valueA === undefined || valueB === undefined
        ? `${valueA ?? 'absent'} against ${valueB ?? 'absent'}`
        : compareHeader(name, [valueA, valueB], [a, b], { known, options, where });
    if (detail !== undefined) found.push({ at: `header ${name}`, detail });
  }
  return found;
}

function compareHeader(
  name: string,
  [a, b]: readonly [string, string],
  answers: readonly [Answer, Answer],
  { known, options, where }: Omit<Walk, 'found'>,
): string | undefined {
  switch (name) {
    case 'X-Consul-Index':
      return compareQueryIndex([a, b], answers, { known, options, where });
    case 'X-Consul-Contenthash':
      return known.compareIds(a, b);
    case 'X-Consul-Lastcontact':
    case 'Age':
      return /^\d+$/.test(a) && /^\d+$/.test(b) ? undefined : `${a} against ${b}`;
    case 'Content-Length':
      // The bodies are compared themselves. Their lengths differ with the indexes and ids in them.
      return undefined;
    default:
      return known.compareTexts(a, b);
  }
}

function compareQueryIndex(
  [a, b]: readonly [string, string],
  [answerA, answerB]: readonly [Answer, Answer],
  { known, options, where }: Omit<Walk, 'found'>,
): string | undefined {
  if (options.hashedIndex) return known.compareIds(a, b);
  const [method, path] = where
    .replace(/^\d+: /, '')
    .replace('waiting ', '')
    .split(' ', 2);
  if (method !== 'GET' || path === undefined)
    return known.compareIndexes(a, b, `${where}, header X-Consul-Index`);
  // For a missing entry Consul answers the index 1 or none, or for a node that of the last deleted one (known-differences.ts).
  const isConstant = a === '1' || path.startsWith('/v1/catalog/node');
  if (isConstant && /^(null|\{"Node":null.*\})\n?$/.test(answerA.body.toString())) return undefined;
  const query = path.replaceAll(/[?&](index|wait|stale|consistent|leader|max_stale)\b[^&]*/g, '');
  // Random tokens each have their own order of indexes (`index-of-no-service` in known-differences.ts).
  const asker = options.mayBeDenied ? JSON.stringify(options.headers) : '';
  const byQuery = known.compareQueryIndexes(
    a,
    b,
    asker + query,
    `${answerB.status} ${answerB.body.toString()}`,
  );
  // The index of existing keys is also in their entries, so it must be ordered consistently with all other indexes.
  const isOfEntries = path.startsWith('/v1/kv/') && answerA.status === 200;
  return isOfEntries ? known.compareIndexes(a, b, `${where}, header X-Consul-Index`) : byQuery;
}

function groupHeaders(answer: Answer): Map<string, string> {
  const grouped = new Map<string, string>();
  for (const [sent, value] of answer.headers) {
    // Consul's documentation spells this header in one way, its server in the other.
    const name = sent.replace(/-Acls$/, '-ACLs');
    if (headersNotCompared.has(name.toLowerCase())) continue;
    const before = grouped.get(name);
    grouped.set(name, before === undefined ? value : `${before} | ${value}`);
  }
  return grouped;
}

function compareBodies(
  a: Answer,
  b: Answer,
  known: Correspondence,
  options: StepOptions,
  where: string,
): Difference[] {
  if (matchesAny('$', options.ignore)) return [];
  const [textA, textB] = [a.body.toString('utf8'), b.body.toString('utf8')];
  const [jsonA, jsonB] = [readJson(a, textA), readJson(b, textB)];
  if (jsonA === undefined || jsonB === undefined) {
    const detail = compareTexts(textA, textB, known, `${where}, body`);
    return detail === undefined ? [] : [{ at: 'body', detail }];
  }
  const found: Difference[] = [];
  const walk = { known, options, where, found };
  for (const path of options.only ?? ['$']) {
    compareValues(valueAt(jsonA.value, path), valueAt(jsonB.value, path), path, walk);
  }
  if (found.length === 0 && options.ignore === undefined && options.only === undefined) {
    const [layoutA, layoutB] = [layoutOf(textA), layoutOf(textB)];
    if (layoutA !== layoutB) {
      found.push({ at: 'body layout', detail: `${shown(textA)} against ${shown(textB)}` });
    }
  }
  return found;
}

/** The body with `null` in place of the parts that a step ignores, and without those outside of `only`. */
export function comparedBody(answer: Answer, { ignore, only }: StepOptions): Buffer {
  if (matchesAny('$', ignore)) return Buffer.alloc(0);
  const json =
    ignore === undefined && only === undefined ? undefined : readJson(answer, answer.body.toString('utf8'));
  if (json === undefined) return answer.body;
  const pruned = (value: unknown, path: string): unknown => {
    const isWanted = only?.some((wanted) => wanted.startsWith(path) || path.startsWith(wanted)) ?? true;
    if (!isWanted || matchesAny(path, ignore)) return null;
    if (Array.isArray(value)) return value.map((item, i) => pruned(item, `${path}[${i}]`));
    if (kindOf(value) !== 'object') return value;
    return Object.fromEntries(
      Object.entries(value as object).map(([name, item]) => [name, pruned(item, `${path}.${name}`)]),
    );
  };
  return Buffer.from(stringify(pruned(json.value, '$')) ?? '');
}

function readJson(answer: Answer, text: string): { readonly value: unknown } | undefined {
  if (!headerOf(answer, 'Content-Type')?.startsWith('application/json')) return undefined;
  try {
    return { value: parse(text) };
  } catch {
    return undefined;
  }
}

interface Walk {
  readonly known: Correspondence;
  readonly options: StepOptions;
  readonly where: string;
  readonly found: Difference[];
}

function compareValues(a: unknown, b: unknown, path: string, walk: Walk): void {
  if (matchesAny(path, walk.options.ignore)) return;
  const [kindA, kindB] = [kindOf(a), kindOf(b)];
  const report = (detail: string): void => void walk.found.push({ at: `body ${path}`, detail });
  if (kindA !== kindB) return report(`${sample(a)} against ${sample(b)}`);
  if (matchesAny(path, walk.options.mask)) return;
  if (Array.isArray(a) && Array.isArray(b)) {
    if (matchesAny(path, walk.options.sorted)) {
      sortByText(a);
      sortByText(b);
    }
    if (a.length !== b.length)
      report(`${a.length} elements against ${b.length}: ${sample(a)} against ${sample(b)}`);
    for (let i = 0; i < Math.min(a.length, b.length); i++) compareValues(a[i], b[i], `${path}[${i}]`, walk);
  } else if (isLosslessNumber(a) && isLosslessNumber(b)) {
    const field = path.slice(path.lastIndexOf('.') + 1);
    const detail = indexFields.has(field)
      ? walk.known.compareIndexes(a.value, b.value, `${walk.where}, body ${path}`)
      : walk.known.compareNumbers(a.value, b.value);
    if (detail !== undefined) report(detail);
  } else if (typeof a === 'string' && typeof b === 'string') {
    compareStrings(a, b, path, walk);
  } else if (typeof a === 'object' && typeof b === 'object' && a !== null && b !== null) {
    compareObjects(a, b, path, walk);
  } else if (a !== b) {
    report(`${sample(a)} against ${sample(b)}`);
  }
}

/** Sorts values by their JSON text. */
function sortByText(list: unknown[]): void {
  const texts = new Map(list.map((value) => [value, JSON.stringify(value)]));
  list.sort((x, y) => ((texts.get(x) ?? '') < (texts.get(y) ?? '') ? -1 : 1));
}

function compareStrings(a: string, b: string, path: string, walk: Walk): void {
  if (path.endsWith('.ContentHash')) {
    const detail = walk.known.compareIds(a, b);
    if (detail !== undefined) walk.found.push({ at: `body ${path}`, detail });
    return;
  }
  const detail = compareTexts(a, b, walk.known, `${walk.where}, body ${path}`);
  if (detail !== undefined) walk.found.push({ at: `body ${path}`, detail });
}

/** Compares two texts. Indexes within them must correspond like all others. */
function compareTexts(a: string, b: string, known: Correspondence, at: string): string | undefined {
  const [indexesA, indexesB] = [a.match(indexInText) ?? [], b.match(indexInText) ?? []];
  const inWords = known.compareTexts(a.replace(indexInText, '…'), b.replace(indexInText, '…'));
  if (inWords !== undefined || indexesA.length !== indexesB.length) return inWords;
  const wrong = indexesA.map((index, i) => known.compareIndexes(index, indexesB[i] ?? '', at));
  return wrong.find((detail) => detail !== undefined);
}

function compareObjects(a: object, b: object, path: string, walk: Walk): void {
  const [fieldsA, fieldsB] = [new Map(Object.entries(a)), new Map(Object.entries(b))];
  for (const name of new Set([...fieldsA.keys(), ...fieldsB.keys()])) {
    const at = `${path}.${name}`;
    if (!fieldsA.has(name) || !fieldsB.has(name)) {
      if (matchesAny(at, walk.options.ignore)) continue;
      const detail = fieldsA.has(name)
        ? `${sample(fieldsA.get(name))} against no such field`
        : `no such field against ${sample(fieldsB.get(name))}`;
      walk.found.push({ at: `body ${at}`, detail });
    } else {
      compareValues(fieldsA.get(name), fieldsB.get(name), at, walk);
    }
  }
}

function matchesAny(path: string, patterns: readonly string[] | undefined): boolean {
  return patterns !== undefined && patterns.some((pattern) => toRegExp(pattern).test(path));
}

/** `*` matches one field, `[*]` one element and `**` anything. */
function toRegExp(pattern: string): RegExp {
  const source = pattern
    .replaceAll(/[.*+?^${}()|[\]\\]/g, String.raw`\$&`)
    .replaceAll(String.raw`\*\*`, '.+')
    .replaceAll(String.raw`\[\*\]`, String.raw`\[\d+\]`)
    .replaceAll(String.raw`\*`, '[^.]+');
  return new RegExp(`^${source}$`);
}

/** The value at a path such as `$.a.b[0]`, or undefined. */
export function valueAt(value: unknown, path: string): unknown {
  let found = value;
  for (const part of path.match(/[^.[\]$]+/g) ?? []) {
    found = (found as Record<string, unknown> | null | undefined)?.[part];
  }
  return found;
}

function kindOf(value: unknown): string {
  if (value === null) return 'null';
  if (Array.isArray(value)) return 'array';
  if (isLosslessNumber(value)) return 'number';
  return typeof value;
}

function sample(value: unknown): string {
  const text =
    JSON.stringify(value, (_, v: unknown) => (isLosslessNumber(v) ? Number(v.value) : v)) ?? 'undefined';
  return text.length <= 300 ? text : `${text.slice(0, 300)}…`;
}

/** A JSON text without its values: the punctuation, white space, field names and escapes remain. */
function layoutOf(text: string): string {
  return text
    .replaceAll(/"(?:[^"\\]|\\.)*"(\s*:)?/g, (token, colon?: string) =>
      colon === undefined ? `"${(token.match(/\\(?:u[0-9a-fA-F]{4}|.)/g) ?? []).join('')}"` : token,
    )
    .replaceAll(/(?<=[[,:\s])-?\d[\d.eE+-]*/g, '0');
}
