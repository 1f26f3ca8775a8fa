import { createSocket } from 'node:dgram';
import { connect, isIPv6, type Socket } from 'node:net';
import type { Logger } from '../../src/kernel/logger.ts';
import { flatMetricName } from './flat-metric-name.ts';
import type { MetricSink, PushedSeries } from './metric-sink.ts';
import type { CollectorConfig } from '../config/agent-config.ts';
import { addressesOf, lookup } from '../../src/io/host/lookup.ts';

// The protocols of statsd, statsite and DogStatsD, as Consul speaks them. The packages for them open a lost connection no more,
// or need a compiler.

/** Largest datagram, and how long a value may wait to share one: both as Consul's. */
const bytesMax = 1400;
const flushMs = 100;

/** A lost connection is opened again after this time. What a collector does not take meanwhile is dropped. */
const reconnectMs = 1000;
const unsentBytesMax = 1024 * 1024;

/** The name of a collector is looked up this often. Its last address serves meanwhile, also if the lookup fails. */
const lookupMs = 10_000;
/** This many packets may wait for the first address. */
const waitingMax = 100;

/** The log tells this often at most that a collector gets nothing. */
const complaintMs = 60_000;

/** The collectors of `telemetry`, as one. Undefined where none is configured. */
export function openCollectors(collectors: readonly CollectorConfig[], log: Logger): MetricSink | undefined {
  if (collectors.length === 0) return undefined;
  const sinks = collectors.map((collector): MetricSink => {
    const { kind, host, port, tags } = collector;
    let complainedMs = -Infinity;
    const onError = (error: Error): void => {
      const nowMs = performance.now();
      if (nowMs - complainedMs < complaintMs) return;
      complainedMs = nowMs;
      log.warn({ err: error, collector: `${kind} ${host}:${port}` }, 'metrics do not arrive');
    };
    const open = kind === 'statsite' ? tcpSender : udpSender;
    const write = inPackets(open(host, port, onError));
    return (series) => {
      const [head, tail] = kind === 'dogstatsd' ? taggedLine(series, tags) : flatLine(series);
      return (value) => write(head + value + tail);
    };
  });
  return (series) => {
    const senders = sinks.map((sink) => sink(series));
    return (value) => {
      for (const send of senders) send(value);
    };
  };
}

const typeOf = { gauge: 'g', counter: 'c', sample: 'ms' } as const;

/** The text before and after a value. */
type Line = readonly [head: string, tail: string];

/** Values of labels follow the name, each after a dot. */
function flatLine({ kind, hostName, labels }: PushedSeries): Line {
  return [`${flatMetricName(hostName, labels)}:`, `|${typeOf[kind]}\n`];
}

/** Labels are tags. DogStatsD knows itself which machine it is on. */
function taggedLine({ kind, name, labels }: PushedSeries, tags: readonly string[]): Line {
  const all = [
    ...tags,
    ...Object.entries(labels).map(([label, text]) => `${label}:${text.replaceAll(/[ :|,\n]/g, '_')}`),
  ];
  const tail = all.length === 0 ? '' : `|#${all.join(',')}`;
  return [`${flatMetricName(name, {})}:`, `|${typeOf[kind]}${tail}\n`];
}

/** Joins lines that come within a moment. */
function inPackets(send: (packet: string) => void): (line: string) => void {
  let packet = '';
  let timer: NodeJS.Timeout | undefined;
  const flush = (): void => {
    clearTimeout(timer);
    timer = undefined;
    if (packet !== '') send(packet);
    packet = '';
  };
  return (line) => {
    if (packet.length + line.length > bytesMax) flush();
    packet += line;
    timer ??= setTimeout(flush, flushMs);
  };
}

function udpSender(host: string, port: number, onError: (error: Error) => void): (packet: string) => void {
  const socket = createSocket(isIPv6(host) ? 'udp6' : 'udp4');
  socket.on('error', onError);
  socket.unref();
  const waiting: string[] = [];
  let address: string | undefined;
  let lookedUpMs = -Infinity;
  const flush = (): void => {
    if (address === undefined) return;
    for (const packet of waiting.splice(0))
      socket.send(packet, port, address, (error) => error && onError(error));
  };
  const lookUp = async (): Promise<void> => {
    lookedUpMs = performance.now();
    address = (await addressesOf(host)).find((each) => isIPv6(each) === isIPv6(host));
    if (address === undefined) throw new Error(`${host} has no IPv4 address`);
    flush();
  };
  return (packet) => {
    if (performance.now() - lookedUpMs >= (address === undefined ? reconnectMs : lookupMs))
      lookUp().catch(onError);
    if (waiting.length < waitingMax) waiting.push(packet);
    flush();
  };
}

function tcpSender(host: string, port: number, onError: (error: Error) => void): (packet: string) => void {
  let socket: Socket | undefined;
  let openedMs = -Infinity;
  return (packet) => {
    if (socket === undefined && performance.now() - openedMs >= reconnectMs) {
      openedMs = performance.now();
      socket = connect({ host, port, keepAlive: true, lookup });
      socket.unref();
      socket.on('error', onError);
      socket.once('close', () => (socket = undefined));
      // It sends nothing; without a reader its end would go unnoticed.
      socket.resume();
    }
    if (socket !== undefined && socket.writableLength < unsentBytesMax) socket.write(packet);
  };
}
