import type { NodeValue } from '../../src/state/values.ts';
import type { DnsConfig } from '../config/agent-config.ts';
import { defaultPort } from '../wire/service-ports.ts';
import { addressFor, ipHex, parseIp, type IpBytes } from './addresses.ts';
import type { DnsCatalog, Endpoint } from './dns-catalog.ts';
import { RecordType, withoutFinalDot, type Question } from './query-names.ts';
import { addressRecords, metaRecords, stringRecord, textBytes, type DnsRecord } from './records.ts';

/** What is needed to build the records of an answer. */
export interface AnswerContext {
  readonly config: DnsConfig;
  readonly nowMs: number;
  /** Highest number of records that can be used. */
  readonly answersMax: number;
  readonly random: () => number;
  readonly catalogOf: (datacenter: string) => DnsCatalog | undefined;
  /** The domain as the question spells it, without the final dot. Names in answers are in it. */
  readonly domain: string;
  /** The datacenter of the question. */
  readonly datacenter: string;
  /** Whether to use the WAN addresses of nodes and services. */
  readonly translateWan: boolean;
  /** Resolves a name that a record refers to. */
  readonly follow: (name: string) => readonly DnsRecord[];
}

export interface Records {
  readonly answers: readonly DnsRecord[];
  readonly additionals: readonly DnsRecord[];
}

const none: Records = { answers: [], additionals: [] };

/**
 * Highest number of bytes of metadata beside SRV records. With more, the message would not fit and all metadata
 * would be dropped.
 */
const metaBytesMax = 65_535;

/** Highest number of records for the target of a CNAME, for clients without EDNS0. */
const followedMax = 5;

/** The records for the instances of a service, in the given order. */
export function serviceRecords(
  question: Question,
  endpoints: readonly Endpoint[],
  ttl: number,
  context: AnswerContext,
): Records {
  return question.type === RecordType.SRV
    ? srvRecords(question, endpoints, ttl, context)
    : hostRecords(question, endpoints, ttl, context);
}

/** SRV records: one per address and port, even if several instances share it. */
function srvRecords(
  question: Question,
  endpoints: readonly Endpoint[],
  ttl: number,
  context: AnswerContext,
): Records {
  const answers: DnsRecord[] = [];
  const additionals: DnsRecord[] = [];
  const targets = new Set<string>();
  let metaBytes = 0;
  for (const endpoint of endpoints) {
    const { node, service } = endpoint;
    const address = addressFor(
      RecordType.SRV,
      service.address,
      service.taggedAddresses,
      context.translateWan,
    );
    const target = JSON.stringify([node.node, address, portOf(endpoint, context)]);
    if (targets.has(target)) continue;
    if (answers.length >= context.answersMax) break;
    targets.add(target);
    const records = endpointRecords(question, endpoint, ttl, context);
    answers.push(...records.answers);
    additionals.push(...records.additionals);
    if (context.config.nodeMetaTxt && metaBytes <= metaBytesMax) {
      const meta = metaRecords(nodeName(node, context), node.meta, ttl);
      metaBytes += textBytes(meta);
      additionals.push(...meta);
    }
  }
  return { answers, additionals };
}

/** Address records. If no instance has an IP address, one CNAME instead. */
function hostRecords(
  question: Question,
  endpoints: readonly Endpoint[],
  ttl: number,
  context: AnswerContext,
): Records {
  const answers: DnsRecord[] = [];
  let pointer: readonly DnsRecord[] = [];
  const seen = new Set<string>();
  let counted = 0;
  for (const endpoint of endpoints) {
    const records = endpointRecords(question, endpoint, ttl, context).answers;
    const [first] = records;
    if (first === undefined) continue;
    const shown = JSON.stringify([first.type, first.data]);
    if (seen.has(shown)) continue;
    seen.add(shown);
    if (first.type === 'CNAME') {
      if (pointer.length === 0) pointer = records;
      continue;
    }
    answers.push(...records);
    counted += 1;
    if (counted === context.config.aRecordLimit || answers.length >= context.answersMax) break;
  }
  return { answers: answers.length === 0 ? pointer : answers, additionals: [] };
}

/** The records of one instance, with its own address or else that of its node. */
function endpointRecords(
  question: Question,
  endpoint: Endpoint,
  ttl: number,
  context: AnswerContext,
): Records {
  const { node, service } = endpoint;
  const { type } = question;
  const serviceAddress = addressFor(type, service.address, service.taggedAddresses, context.translateWan);
  const nodeAddress = addressFor(type, node.address, node.taggedAddresses, context.translateWan);
  const nodeIp = parseIp(nodeAddress);
  const atNode = (ip: IpBytes): Records =>
    ipRecords(question, endpoint, ip, () => nodeName(node, context), ttl, context);
  const atAddress = (ip: IpBytes): Records =>
    ipRecords(question, endpoint, ip, () => inDomain(`${ipHex(ip)}.addr`, context), ttl, context);
  if (serviceAddress === '') {
    // The service has an address of the other family, so that of the node must not replace it.
    if (nodeAddress === '' || service.address !== '') return none;
    if (nodeIp === undefined) return nameRecords(question, endpoint, nodeAddress, ttl, context);
    // If this is a tagged address, the node's name would resolve to another one.
    return node.address === nodeAddress ? atNode(nodeIp) : atAddress(nodeIp);
  }
  const serviceIp = parseIp(serviceAddress);
  if (serviceIp !== undefined) return atAddress(serviceIp);
  if (withoutFinalDot(serviceAddress) === question.name) {
    // A service whose address is its own name has the address of its node.
    if (nodeAddress === '') return none;
    if (nodeIp !== undefined) return atNode(nodeIp);
  }
  return nameRecords(question, endpoint, serviceAddress, ttl, context);
}

function ipRecords(
  question: Question,
  endpoint: Endpoint,
  ip: IpBytes,
  targetOf: () => string,
  ttl: number,
  context: AnswerContext,
): Records {
  if (question.type !== RecordType.SRV) {
    return { answers: addressRecords(question.type, question.name, ip, ttl), additionals: [] };
  }
  const target = targetOf();
  return {
    answers: [srvRecord(question, endpoint, target, ttl, context)],
    additionals: addressRecords(RecordType.SRV, target, ip, ttl),
  };
}

/** The records of an instance whose address is a host name. */
function nameRecords(
  question: Question,
  endpoint: Endpoint,
  address: string,
  ttl: number,
  context: AnswerContext,
): Records {
  const target = withoutFinalDot(address);
  const followed: DnsRecord[] = [];
  for (const record of context.follow(target)) {
    if (!['A', 'AAAA', 'CNAME'].includes(record.type)) continue;
    followed.push({ ...record, ttl });
    if (followed.length === followedMax && !question.edns) break;
  }
  if (question.type === RecordType.SRV) {
    return { answers: [srvRecord(question, endpoint, target, ttl, context)], additionals: followed };
  }
  return { answers: [stringRecord('CNAME', question.name, target, ttl), ...followed], additionals: [] };
}

/** The address record of a node, or if its address is a host name, a CNAME and the records of its target. */
export function nodeRecords(
  questionType: number,
  name: string,
  node: NodeValue,
  ttl: number,
  context: AnswerContext,
): readonly DnsRecord[] {
  const address = addressFor(questionType, node.address, node.taggedAddresses, context.translateWan);
  if (address === '') return [];
  const ip = parseIp(address);
  if (ip !== undefined) return addressRecords(questionType, name, ip, ttl);
  const target = withoutFinalDot(address);
  return [stringRecord('CNAME', name, target, ttl), ...context.follow(target)];
}

function srvRecord(
  question: Question,
  endpoint: Endpoint,
  target: string,
  ttl: number,
  context: AnswerContext,
): DnsRecord {
  const port = portOf(endpoint, context);
  return {
    type: 'SRV',
    name: question.name,
    ttl,
    // Both have 16 bits in the packet, while the catalog allows any number.
    data: { priority: 1, weight: endpoint.weight & 0xffff, port: port & 0xffff, target },
  };
}

function portOf({ service }: Endpoint, context: AnswerContext): number {
  const wan = context.translateWan ? service.taggedAddresses?.['wan'] : undefined;
  return wan !== undefined && wan.port !== 0 ? wan.port : defaultPort(service);
}

function nodeName(node: NodeValue, context: AnswerContext): string {
  return inDomain(`${node.node}.node`, context);
}

function inDomain(name: string, context: AnswerContext): string {
  const inDatacenter = `${name}.${context.datacenter}`;
  return context.domain === '' ? inDatacenter : `${inDatacenter}.${context.domain}`;
}
