/** Numbers of record types (RFC 1035, 2782, 3596, 4034). */
export const RecordType = {
  A: 1,
  NS: 2,
  SOA: 6,
  TXT: 16,
  AAAA: 28,
  SRV: 33,
  DS: 43,
  AXFR: 252,
  ANY: 255,
} as const;

export interface Question {
  /** The name in its original case, without the final dot. Special bytes are escaped as in RFC 1035, section 5.1. */
  readonly name: string;
  readonly type: number;
  /** Whether the client uses EDNS0. The answer may then have more records for the target of a CNAME. */
  readonly edns: boolean;
}

/** Removes the final dot. The root becomes ''. */
export function withoutFinalDot(name: string): string {
  return name.endsWith('.') ? name.slice(0, -1) : name;
}

/** Whether `name` is `domain` or below it. Both are in lower case. */
export function isWithin(name: string, domain: string): boolean {
  return domain === '' || name === domain || name.endsWith(`.${domain}`);
}

/** The labels of a name before its domain, leftmost first. */
export function labelsAbove(name: string, domain: string): readonly string[] {
  const above = name === domain ? '' : domain === '' ? name : name.slice(0, -domain.length - 1);
  return above === '' ? [] : above.split('.');
}

/** What a name in Consul's domain refers to. `datacenter` is undefined if the name has none. */
export type Target =
  | {
      readonly kind: 'service';
      readonly service: string;
      /** Undefined: any tag. */
      readonly tag: string | undefined;
      /** The name of a port; undefined: the default port. */
      readonly port: string | undefined;
      readonly datacenter: string | undefined;
    }
  | { readonly kind: 'node'; readonly node: string; readonly datacenter: string | undefined }
  | { readonly kind: 'address'; readonly hex: string }
  /** A prepared query, by its name or id. */
  | { readonly kind: 'query'; readonly query: string; readonly datacenter: string | undefined }
  /** The virtual address of a service in the mesh, which no service has in Grapevine. */
  | { readonly kind: 'virtual' }
  /** A name that has no records, but names below it, such as `service.dc1` or `_tcp.dc1`. */
  | { readonly kind: 'parent'; readonly datacenter: string | undefined }
  | { readonly kind: 'invalid' };

const invalid: Target = { kind: 'invalid' };
const keywords: ReadonlySet<string> = new Set([
  'service',
  'node',
  'addr',
  'query',
  'connect',
  'ingress',
  'virtual',
]);

/**
 * Parses the lower-case labels before the domain: `[tag.]service.service[.port.port][.dc]`,
 * `_service._tag.service[.port.port][.dc]` (RFC 2782), `node.node[.dc]`, `query.query[.dc]`, `hex.addr`. `dc.dc` also stands for `dc`.
 * The last keyword counts, so that names of services and nodes may contain dots and keywords. In a question for SRV
 * records `service` may be omitted after `_tag`.
 */
export function parseTarget(labels: readonly string[], srv: boolean): Target {
  for (let i = labels.length - 1; i >= 0; i--) {
    const label = labels[i] as string;
    if (keywords.has(label)) return targetOf(label, labels.slice(0, i), labels.slice(i + 1));
    if (srv && label.startsWith('_')) return targetOf('service', labels.slice(0, i + 1), labels.slice(i + 1));
  }
  return parentOf(labels);
}

/** What may follow the keyword, with `_service._tag` before it or not, or an end of that. */
const ending = /^(?:_[^.]*\.){0,2}(?:(?:[^.]+\.)?port\.)?(?:dc\.|([^.]+)\.(?:dc\.)?)?$/;

/** The target of a name without a keyword. */
function parentOf(labels: readonly string[]): Target {
  const match = ending.exec(labels.map((label) => `${label}.`).join(''));
  return match === null ? invalid : { kind: 'parent', datacenter: match[1] };
}

function targetOf(keyword: string, before: readonly string[], after: readonly string[]): Target {
  if (keyword === 'addr' && before.length > 0) {
    return before.length === 1 ? { kind: 'address', hex: before[0] as string } : invalid;
  }
  const hasPort = keyword === 'service' && after[1] === 'port';
  const datacenterLabels = hasPort ? after.slice(2) : after;
  if (datacenterLabels.length > 1 && !(datacenterLabels.length === 2 && datacenterLabels[1] === 'dc'))
    return invalid;
  const datacenter = datacenterLabels[0];
  if (keyword === 'connect' || keyword === 'ingress') return invalid;
  if (before.length === 0) return { kind: 'parent', datacenter };
  switch (keyword) {
    case 'service':
      return { kind: 'service', datacenter, port: hasPort ? after[0] : undefined, ...serviceAndTag(before) };
    case 'node':
      return { kind: 'node', datacenter, node: before.join('.') };
    case 'query':
      return { kind: 'query', datacenter, query: queryName(before) };
    default:
      return { kind: 'virtual' };
  }
}

/** The name of a query may have dots. `_name._tcp` is the form of RFC 2782. */
function queryName(labels: readonly string[]): string {
  const [first = '', last = ''] = [labels[0], labels.at(-1)];
  const isSrv = labels.length > 1 && first.startsWith('_') && last.startsWith('_');
  return isSrv ? labels.slice(0, -1).join('.').slice(1) : labels.join('.');
}

function serviceAndTag(labels: readonly string[]): { service: string; tag: string | undefined } {
  const [first = '', second = ''] = labels;
  if (labels.length === 2 && first.startsWith('_') && second.startsWith('_')) {
    const tag = second.slice(1);
    // `_tcp` is the protocol of RFC 2782, not a tag.
    return { service: first.slice(1), tag: tag === 'tcp' || tag === '' ? undefined : tag };
  }
  const tag = labels.slice(0, -1).join('.');
  return { service: labels.at(-1) as string, tag: tag === '' ? undefined : tag };
}

/** Whether a name fits into a packet. Names in the catalog may exceed the limits of RFC 1035. */
export function isEncodable(name: string): boolean {
  if (name === '') return true;
  if (Buffer.byteLength(name) > 253) return false;
  for (let start = 0; start <= name.length;) {
    const dot = name.indexOf('.', start);
    const end = dot < 0 ? name.length : dot;
    if (end === start) return false;
    // Short labels need not be measured in bytes.
    if (end - start > 15 && Buffer.byteLength(name.slice(start, end)) > 63) return false;
    start = end + 1;
  }
  return true;
}
