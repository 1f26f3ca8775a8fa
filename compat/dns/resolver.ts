import type { DnsConfig } from '../config/agent-config.ts';
import { atNamedPort } from '../wire/service-ports.ts';
import { ipText, isReverseNetwork, parseIpHex, parseReverse } from './addresses.ts';
import { nodeRecords, serviceRecords, type AnswerContext } from './answers.ts';
import { inNearestRegion, type DnsCatalog, type Endpoint } from './dns-catalog.ts';
import {
  isWithin,
  labelsAbove,
  parseTarget,
  RecordType,
  withoutFinalDot,
  type Question,
  type Target,
} from './query-names.ts';
import { ResponseCode, metaRecords, stringRecord, type DnsRecord } from './records.ts';
import { shuffled } from '../../src/kernel/shuffle.ts';
import { soaRecord } from './soa.ts';
import { nodeTtlSeconds, serviceTtlSeconds, ttlSecondsOf } from './ttl.ts';

export interface Sections {
  readonly rcode: number;
  /** Whether to reduce the answers to what the client accepts. As in Consul, only for services and queries. */
  readonly limited?: boolean;
  /** Whether clients of other networks may get another answer (RFC 7871). */
  readonly isForSubnet?: boolean;
  readonly answers: readonly DnsRecord[];
  readonly authorities: readonly DnsRecord[];
  readonly additionals: readonly DnsRecord[];
}

/**
 * - `answer`: an authoritative answer;
 * - `recurse`: to be answered by the recursors;
 * - `refused`: not in our domain, and there are no recursors;
 * - `names-wanted`: ask the recursors for these external names, then resolve again with the result.
 */
export type Resolution =
  | ({ readonly kind: 'answer' } & Sections)
  | { readonly kind: 'recurse' }
  | { readonly kind: 'refused' }
  | { readonly kind: 'names-wanted'; readonly names: readonly string[] };

export interface ResolverContext {
  readonly config: DnsConfig;
  readonly datacenter: string;
  readonly translateWanAddrs: boolean;
  /** Undefined for an unknown datacenter. */
  readonly catalogOf: (datacenter: string) => DnsCatalog | undefined;
  /** Whether another datacenter is known to exist. `catalogOf` also returns a catalog for one that may exist. */
  readonly isListed: (datacenter: string) => boolean;
  /** Executes a prepared query. */
  readonly executed: (query: string, datacenter: string) => QueryResult;
  /** From 0 up to 1, exclusive. */
  readonly random: () => number;
  readonly nowMs: number;
  /** The number of records of a service that can be used. The answer may have more. */
  readonly answersMax: number;
  /** Highest number of answers for a service that a CNAME points to. */
  readonly followedMax: number;
  /** Results of the recursors for external names; undefined before they were asked. */
  readonly outside: ReadonlyMap<string, readonly DnsRecord[]> | undefined;
}

/**
 * The result of a prepared query.
 *
 * - `unknown`: there is no such query, or it finds nothing;
 * - `pending`: it is being executed, and the question is resolved again afterwards.
 */
export type QueryResult =
  | { readonly kind: 'unknown' | 'failed' | 'pending' }
  | {
      readonly kind: 'found';
      readonly service: string;
      /** In the order in which clients get them. */
      readonly endpoints: readonly Endpoint[];
      /** Where they are. */
      readonly datacenter: string;
      /** As a Go duration; '' for that of the service. */
      readonly ttl: string;
    };

/** With the domain that the question is in, as the question spells it. */
type OwnContext = ResolverContext & { readonly domain: string };

/** The state of following CNAMEs for one answer. */
interface Following {
  /** External names that recursors must resolve. */
  readonly wanted: Set<string>;
  /**
   * Results for names in our domain, by name and remaining depth. So a hundred instances that point to each other
   * are resolved once per level, not a hundred times a hundred times.
   */
  readonly known: Map<string, readonly DnsRecord[]>;
}

/** Longest chain of CNAMEs within our domain. */
const followsMax = 3;
/** Highest number of NS records in an answer. */
const nameServersMax = 3;

/**
 * Responds to one question as Consul does, with one exception: a name that has no records but names below it, such as
 * `service.consul`, gets NOERROR. Consul's NXDOMAIN says that nothing is below it (RFC 8020), and so stops resolvers that ask
 * label by label (RFC 9156).
 */
export function resolve(question: Question, context: ResolverContext): Resolution {
  const { config } = context;
  const name = question.name.toLowerCase();
  const recursive = config.recursors.length > 0;
  const domain = domainOf(name, config);
  // DS records belong to the parent zone (RFC 4035, 3.1.4.1).
  if (domain !== undefined && !(question.type === RecordType.DS && recursive)) {
    const following: Following = { wanted: new Set(), known: new Map() };
    const own = { ...context, domain: question.name.slice(question.name.length - domain.length) };
    const sections = answerOwn(question, labelsAbove(name, domain), own, following);
    const { wanted } = following;
    if (wanted.size > 0) return { kind: 'names-wanted', names: [...wanted] };
    return { kind: 'answer', ...sections };
  }
  if (isWithin(name, 'arpa') && domain === undefined) return answerReverse(question, name, context);
  return recursive ? { kind: 'recurse' } : { kind: 'refused' };
}

/** The domain that a name is in; the longer one if it is in both. */
function domainOf(name: string, config: DnsConfig): string | undefined {
  const domains = [config.domain, config.altDomain]
    .filter((domain) => domain !== undefined)
    .map(withoutFinalDot)
    .filter((domain) => isWithin(name, domain));
  return domains.toSorted((a, b) => b.length - a.length)[0];
}

function answerOwn(
  question: Question,
  labels: readonly string[],
  context: OwnContext,
  following: Following,
): Sections {
  switch (question.type) {
    case RecordType.SOA: {
      const { names, glue } = nameServers(context, following);
      return found([soaOf(context)], glue, names);
    }
    case RecordType.NS: {
      const { names, glue } = nameServers(context, following);
      return found(names, glue);
    }
    case RecordType.AXFR:
      return { ...found([]), rcode: ResponseCode.notImp };
    default:
      return answerTarget(question, labels, context, following, followsMax);
  }
}

function answerTarget(
  question: Question,
  labels: readonly string[],
  context: OwnContext,
  following: Following,
  followsLeft: number,
): Sections {
  const target = parseTarget(labels, question.type === RecordType.SRV);
  switch (target.kind) {
    case 'service':
      return answerService(
        question,
        target,
        answerContext(context, following, followsLeft, target.datacenter),
      );
    case 'node':
      return answerNode(
        question,
        target.node,
        answerContext(context, following, followsLeft, target.datacenter),
      );
    case 'query':
      return answerQuery(question, target, context, following, followsLeft);
    case 'address':
      return answerAddress(question, target.hex, context);
    case 'virtual':
      return found([]);
    case 'parent':
      if (labels[1]?.startsWith('_') !== true)
        return withoutRecords(hasDatacenter(context, target.datacenter), context);
      // `_service._tag` without a keyword has SRV records only. It exists for other types if it has some.
      return withoutRecords(
        answerTarget({ ...question, type: RecordType.SRV }, labels, context, following, followsLeft).answers
          .length > 0,
        context,
      );
    case 'invalid':
      return nameError(context);
  }
}

/** With the search domain `consul`, the host name `db` is asked as `db.consul`. musl tries the next domain only after NXDOMAIN. */
function hasDatacenter(context: ResolverContext, datacenter = context.datacenter): boolean {
  if (context.catalogOf(datacenter) === undefined) return false;
  return datacenter === context.datacenter || context.isListed(datacenter);
}

/** Whether a label is the `_tag` of RFC 2782, below which are the names of services and queries. */
function isProtocol(label: string): boolean {
  return /^_[^.]*$/.test(label);
}

function answerContext(
  context: OwnContext,
  following: Following,
  followsLeft: number,
  datacenter: string | undefined,
): AnswerContext {
  const asked = datacenter ?? context.datacenter;
  return {
    ...context,
    datacenter: asked,
    translateWan: context.translateWanAddrs && asked !== context.datacenter,
    follow: (name) => follow(name, context, following, followsLeft),
  };
}

/** Resolves a name that a record refers to. */
function follow(
  name: string,
  context: OwnContext,
  following: Following,
  followsLeft: number,
): readonly DnsRecord[] {
  const domain = domainOf(name.toLowerCase(), context.config);
  if (domain !== undefined && name.length > domain.length) {
    if (followsLeft < 1) return [];
    const key = `${followsLeft} ${name}`;
    const known = following.known.get(key) ?? followOwn(name, domain, context, following, followsLeft);
    following.known.set(key, known);
    return known;
  }
  if (context.config.recursors.length === 0) return [];
  if (context.outside === undefined) following.wanted.add(name);
  return context.outside?.get(name) ?? [];
}

function followOwn(
  name: string,
  domain: string,
  context: OwnContext,
  following: Following,
  followsLeft: number,
): readonly DnsRecord[] {
  const question = { name, type: RecordType.ANY, edns: false };
  const labels = labelsAbove(name.toLowerCase(), domain);
  const limited = { ...context, domain, answersMax: context.followedMax };
  const sections = answerTarget(question, labels, limited, following, followsLeft - 1);
  return sections.limited === true ? sections.answers.slice(0, context.followedMax) : sections.answers;
}

function answerService(
  question: Question,
  target: Extract<Target, { kind: 'service' }>,
  context: AnswerContext,
): Sections {
  const { service, tag, port } = target;
  if (service === '') return { ...found([]), rcode: ResponseCode.servFail };
  const usable =
    context.catalogOf(context.datacenter)?.instances(service, context.config.onlyPassing, tag) ?? [];
  const tagged =
    tag === undefined
      ? usable
      : usable.filter((endpoint) => endpoint.service.tags.some((each) => each.toLowerCase() === tag));
  const matching = port === undefined ? tagged : tagged.flatMap((endpoint) => endpointAt(endpoint, port));
  const distanceOf =
    context.config.preferRegion === true
      ? context.catalogOf(context.datacenter)?.distances?.(service)
      : undefined;
  const endpoints = distanceOf === undefined ? matching : inNearestRegion(matching, distanceOf);
  if (endpoints.length === 0) {
    // A tag may have dots, so `b.web.service` is above `a.b.web.service`.
    const isParent =
      tag === undefined
        ? isProtocol(service) && context.catalogOf(context.datacenter) !== undefined
        : usable.some((endpoint) =>
            endpoint.service.tags.some((each) => each.toLowerCase().endsWith(`.${tag}`)),
          );
    return withoutRecords(isParent, context);
  }
  const ttl = serviceTtlSeconds(context.config, service);
  const { answers, additionals } = serviceRecords(
    question,
    shuffled(endpoints, context.random),
    ttl,
    context,
  );
  if (answers.length === 0) return nothingOfThisType(context);
  return { ...found(answers, additionals), limited: true };
}

/** Responds to the name of a prepared query with what the query finds, in the order in which it finds it. */
function answerQuery(
  question: Question,
  target: Extract<Target, { kind: 'query' }>,
  context: OwnContext,
  following: Following,
  followsLeft: number,
): Sections {
  const result = context.executed(target.query, target.datacenter ?? context.datacenter);
  if (result.kind === 'unknown') {
    return withoutRecords(isProtocol(target.query) && hasDatacenter(context, target.datacenter), context);
  }
  if (result.kind !== 'found') return { ...found([]), rcode: ResponseCode.servFail };
  const { service, endpoints, datacenter, ttl: given } = result;
  const ttl = given === '' ? serviceTtlSeconds(context.config, service) : ttlSecondsOf(given);
  const where = answerContext(context, following, followsLeft, datacenter);
  const { answers, additionals } = serviceRecords(question, endpoints, ttl, where);
  if (answers.length === 0) return { ...nothingOfThisType(context), isForSubnet: true };
  return { ...found(answers, additionals), limited: true, isForSubnet: true };
}

/** The instance at its port of this name, if it has one. */
function endpointAt(endpoint: Endpoint, port: string): readonly Endpoint[] {
  const service = atNamedPort(endpoint.service, port);
  return service === undefined ? [] : [{ ...endpoint, service }];
}

const nodeTypes: ReadonlySet<number> = new Set([
  RecordType.A,
  RecordType.AAAA,
  RecordType.ANY,
  RecordType.TXT,
]);

function answerNode(question: Question, name: string, context: AnswerContext): Sections {
  const { type } = question;
  if (!nodeTypes.has(type)) return found([]);
  const catalog = context.catalogOf(context.datacenter);
  const node = catalog?.node(name);
  if (node === undefined) {
    return withoutRecords((catalog?.nodesBelow(name).length ?? 0) > 0, context);
  }
  const ttl = nodeTtlSeconds(context.config);
  const addresses = type === RecordType.TXT ? [] : nodeRecords(type, question.name, node, ttl, context);
  const metaAsked = type === RecordType.TXT || type === RecordType.ANY;
  if (!metaAsked && !context.config.nodeMetaTxt) return found(addresses);
  const meta = metaRecords(question.name, node.meta, ttl);
  return metaAsked ? found([...addresses, ...meta]) : found(addresses, meta);
}

/**
 * Responds to an `.addr` name with the address in it, whatever the labels after the keyword. If another type was asked for, the
 * address is an additional record.
 */
function answerAddress(question: Question, hex: string, context: OwnContext): Sections {
  const ip = parseIpHex(hex);
  if (ip === undefined) return nameError(context);
  const above = question.name.slice(0, question.name.length - context.domain.length).toLowerCase();
  const type = ip.length === 4 ? 'A' : 'AAAA';
  const record = stringRecord(type, above + context.domain, ipText(ip), nodeTtlSeconds(context.config));
  const isAsked = question.type === RecordType[type] || question.type === RecordType.ANY;
  return isAsked ? found([record]) : found([], [record]);
}

/**
 * Responds to a reverse look-up with a PTR record of the node or else the service at this address, whatever the type of
 * the question.
 */
function answerReverse(question: Question, name: string, context: ResolverContext): Resolution {
  const { config, datacenter } = context;
  const own = { ...context, domain: withoutFinalDot(config.domain) };
  const ip = parseReverse(name);
  const catalog = context.catalogOf(datacenter);
  const [node] = (ip && catalog?.nodesAt(ip)) ?? [];
  const service = node === undefined ? ip && catalog?.servicesAt(ip)[0]?.service : undefined;
  if (node === undefined && service === undefined) {
    if (config.recursors.length > 0) return { kind: 'recurse' };
    return { kind: 'answer', ...withoutRecords(isReverseNetwork(name), own) };
  }
  const where = node === undefined ? `${service}.service` : `${node}.node`;
  const pointer = stringRecord('PTR', question.name, inDomain(`${where}.${datacenter}`, own), 0);
  const soa = question.type === RecordType.SOA ? [soaOf(own)] : [];
  return { kind: 'answer', ...found([pointer], [], soa) };
}

function inDomain(name: string, { domain }: OwnContext): string {
  return domain === '' ? name : `${name}.${domain}`;
}

/** NS records for the gateways, which are the instances of the service `consul`, with their addresses. */
function nameServers(
  context: OwnContext,
  following: Following,
): { readonly names: readonly DnsRecord[]; readonly glue: readonly DnsRecord[] } {
  const { config, datacenter } = context;
  const servers = context.catalogOf(datacenter)?.instances('consul', config.onlyPassing) ?? [];
  const ttl = nodeTtlSeconds(config);
  const names: DnsRecord[] = [];
  const glue: DnsRecord[] = [];
  for (const { node } of shuffled(servers, context.random)) {
    // Resolvers refuse NS names that are no host names (RFC 1123).
    if (!/^[A-Za-z0-9-]+$/.test(node.node)) continue;
    const name = inDomain(`${node.node}.node.${datacenter}`, context).toLowerCase();
    names.push(stringRecord('NS', context.domain, name, ttl));
    glue.push(
      ...nodeRecords(
        RecordType.ANY,
        name,
        node,
        ttl,
        answerContext(context, following, followsMax, undefined),
      ),
    );
    if (names.length === nameServersMax) break;
  }
  return { names, glue };
}

function found(
  answers: readonly DnsRecord[],
  additionals: readonly DnsRecord[] = [],
  authorities: readonly DnsRecord[] = [],
): Sections {
  return { rcode: ResponseCode.noError, answers, authorities, additionals };
}

type SoaContext = Pick<OwnContext, 'config' | 'nowMs' | 'domain'>;

function withoutRecords(hasNamesBelow: boolean, context: SoaContext): Sections {
  return hasNamesBelow ? nothingOfThisType(context) : nameError(context);
}

function nameError(context: SoaContext): Sections {
  return { ...nothingOfThisType(context), rcode: ResponseCode.nxDomain };
}

function nothingOfThisType(context: SoaContext): Sections {
  return found([], [], [soaOf(context)]);
}

function soaOf({ domain, config, nowMs }: SoaContext): DnsRecord {
  return soaRecord(domain.toLowerCase(), config, nowMs);
}
