// Finds the names that a token's policies mention, without the gateways' own parser. Consul is asked about each name, and that
// must include rules that the parser drops. A superfluous name costs only one question.

/** The resources whose rules have a name, and that gateways enforce. */
export const askedResources = ['key', 'service', 'node', 'session', 'query', 'event', 'agent'] as const;
export type AskedResource = (typeof askedResources)[number];

/** What a token is granted, directly or by its roles, in Consul's own words. */
export interface WrittenGrants {
  readonly accessorId: string;
  /** The rules of its policies, whichever datacenters they are for. */
  readonly rules: readonly string[];
  /** Its service identities, node identities and templated policies, as JSON values. */
  readonly identities: readonly unknown[];
}

export type NamesByResource = Readonly<Record<AskedResource, ReadonlySet<string>>>;

export function namedIn({ rules, identities }: WrittenGrants): NamesByResource {
  const names = Object.fromEntries(askedResources.map((each) => [each, new Set<string>()])) as Record<
    AskedResource,
    Set<string>
  >;
  for (const text of rules) for (const [resource, name] of labelsOf(text)) names[resource].add(name);
  for (const name of stringsOf(identities)) {
    names.node.add(name);
    names.service.add(name).add(`${name}-sidecar-proxy`);
  }
  return names;
}

/** Comments, strings, bare words and braces, of HCL and of JSON. */
const lexeme = /#.*|\/\/.*|\/\*[^]*?\*\/|"(?:[^"\\]|\\.)*"|[\p{L}\d_.-]+|[{}]/gu;

function* labelsOf(text: string): Generator<readonly [AskedResource, string]> {
  const top = text.trimStart().startsWith('{') ? 1 : 0;
  let depth = 0;
  let resource: AskedResource | undefined;
  /** The word before named a resource, so this one is a label even in `service "node"`. */
  let isLabel = false;
  let isValue = false;
  for (const [found] of text.matchAll(lexeme)) {
    if (found.startsWith('#') || found.startsWith('/')) continue;
    if (found === '{' || found === '}') {
      depth += found === '{' ? 1 : -1;
      isLabel = isValue = false;
      continue;
    }
    const word = unquoted(found);
    const kind = word.toLowerCase().replace(/_prefix$/, '');
    const begins: AskedResource | undefined =
      depth === top && !isLabel ? askedResources.find((each) => each === kind) : undefined;
    const isField: boolean = !isLabel && !isValue && /^(policy|intentions)$/i.test(word);
    if (begins !== undefined) resource = begins;
    else if (resource !== undefined && !isField && !isValue && (isLabel || depth > top))
      yield [resource, word];
    isLabel = begins !== undefined;
    isValue = isField;
  }
}

function unquoted(word: string): string {
  if (!word.startsWith('"')) return word;
  try {
    return JSON.parse(word) as string;
  } catch {
    return word.slice(1, -1);
  }
}

function stringsOf(value: unknown): readonly string[] {
  if (typeof value === 'string') return value === '' ? [] : [value];
  return typeof value === 'object' && value !== null ? Object.values(value).flatMap(stringsOf) : [];
}
