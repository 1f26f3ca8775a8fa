import { PassThrough, Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { createHash } from 'node:crypto';
import { gzipSync } from 'node:zlib';
import dnsPacket from 'dns-packet';
import * as fc from 'fast-check';
import { pack } from 'tar-stream';
import { parseRules, policyWarning } from '../../compat/acl/rules.ts';
import { translateRules } from '../../compat/acl/translate-rules.ts';
import { parseGoUrl, resolveGoUrl } from '../../compat/checks/go-url.ts';
import { withLenientAnswers } from '../../compat/checks/lenient-answer.ts';
import { parseArguments } from '../../compat/cloud-join/arguments.ts';
import { fillAddressTemplate } from '../../compat/config/address-template/fill.ts';
import { parseHcl } from '../../compat/config/hcl.ts';
import { readQuery } from '../../compat/dns/dns-message.ts';
import { checkServiceNodeShape } from '../../compat/filter/endpoint-shapes.ts';
import { compileFilter } from '../../compat/filter/filter.ts';
import { compileGoRegexp } from '../../compat/filter/go-regexp.ts';
import { repairedRequest } from '../../compat/http/listeners/lenient-request.ts';
import { applyDifference } from '../../compat/http/multiplex/difference.ts';
import { MultiplexServer } from '../../compat/http/multiplex/server.ts';
import { parsePlainHead } from '../../compat/http/plain/plain-request.ts';
import { cleanPath } from '../../compat/http/request/request-path.ts';
import { decodeAttach, decodeHeartbeat } from '../../compat/light/decode-requests.ts';
import { parseInterpolated } from '../../compat/prepared-query/interpolation.ts';
import { renderSums } from '../../compat/snapshot/archive-format.ts';
import { readArchive } from '../../compat/snapshot/archive-reader.ts';
import { decodeGoBase64 } from '../../compat/wire/go-base64.ts';
import { parseGoDuration } from '../../compat/wire/go-duration.ts';
import { parseUint64 } from '../../compat/wire/go-numbers.ts';
import { decodeJsonBody } from '../../compat/wire/json-body.ts';
import { hasMoreValues, jsonValuesMax } from '../../compat/wire/json-size.ts';
import { Query } from '../../compat/wire/query.ts';
import { compareReports, windowsOf } from '../../migration/report/diff.ts';
import { evaluateGates } from '../../migration/report/gate-table.ts';
import { diffHtml } from '../../migration/report/html/page.ts';
import { reportHtml } from '../../migration/report/html/report-html.ts';
import type { Report } from '../../migration/report/model.ts';
import { parseReport } from '../../migration/report/parse.ts';
import { comparisonText, reportText } from '../../migration/report/report-text.ts';
import { samplesText } from '../../migration/report/samples.ts';
import { defaultThresholds } from '../../migration/report/thresholds.ts';
import { encode } from '../../src/kernel/codec.ts';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import { decodeMessage } from '../../src/node/message.ts';
import { packBody, unpackBody } from '../../src/wire/envelope.ts';
import { FrameReader } from '../../src/wire/frame-reader.ts';
import { MalformedError } from '../../src/wire/schema.ts';
import * as grammars from './grammars.ts';
import { damaged, inputsOf } from './inputs.ts';
import { fullReport, reports } from './reports.ts';

// Every parser that reads what clients, peers or files say. test/fuzz/parsers.test.ts and bench/parsers use this list.

export type Outcome = Result<unknown, string>;

export interface Parser {
  readonly inputs: fc.Arbitrary<Buffer>;
  /** The largest input that reaches it. */
  readonly bytesMax: number;
  /** Parses an input, and uses the result as its callers do. It must never throw. */
  run(input: Buffer): Outcome | Promise<Outcome>;
  /** How many times as long as those of other parsers its runs take. */
  readonly slowness?: number;
}

const [KiB, MiB] = [1024, 1024 * 1024];

export function frame(...parts: readonly Uint8Array[]): Buffer {
  const whole = Buffer.concat([Buffer.alloc(4), ...parts]);
  whole.writeUInt32BE(whole.length - 4);
  return whole;
}

/** A frame of the hosts' protocol. */
export function hostFrame(type: number, id: number, head = '', body = ''): Buffer {
  return frame(Buffer.of(type, 0, 0, 0, id), frame(Buffer.from(head)), Buffer.from(body));
}

const hostFrames = fc
  .array(
    fc.tuple(
      fc.constantFrom(1, 1, 1, 6, 7, 9, 2),
      fc.nat(5),
      fc.constantFrom(
        '["GET","/v1/kv/a",{"accept":"*"},""]',
        '["PUT","/v1/kv/a",{},"tag"]',
        '["GET","/",[],""]',
        '65536',
        '[]',
        '',
      ),
      fc.string(),
    ),
    { minLength: 1, maxLength: 4 },
  )
  .map((frames) => Buffer.concat(frames.map((each) => hostFrame(...each))));

/** A gateway's side of a host's connection, with a server that never responds. */
function readHostFrames(input: Buffer): Outcome {
  const socket = Object.assign(new PassThrough(), { write: () => true });
  new MultiplexServer(() => undefined).accept({ url: 'grapevine-short' } as never, socket as never);
  for (let at = 0; at < input.length && !socket.destroyed; at += 64 * KiB)
    socket.emit('data', input.subarray(at, at + 64 * KiB));
  const outcome = socket.destroyed ? err('the connection is closed') : ok(undefined);
  socket.destroy();
  return outcome;
}

const differences = fc
  .array(fc.tuple(fc.uint8Array({ maxLength: 4 }), fc.constantFrom(0, 32, 40), fc.nat(70)), {
    minLength: 1,
    maxLength: 3,
  })
  .map((all) =>
    Buffer.concat(
      all.flatMap(([added, copied, from]) => [
        Buffer.of(0, 0, 0, added.length, 0, 0, 0, copied, 0, 0, 0, from),
        added,
      ]),
    ),
  );

const field = fc.oneof(
  fc.nat(3),
  fc.constantFrom(
    '11111111-2222-3333-4444-555555555555',
    '0123456789abcdef0123456789abcdef',
    '',
    null,
    true,
    -1,
    2 ** 53,
  ),
  fc.uint8Array({ minLength: 16, maxLength: 16 }),
  fc.constant([]),
  fc.jsonValue({ maxDepth: 2 }),
);
const gossipFrames = fc
  .array(fc.tuple(fc.integer({ min: 1, max: 110 }), fc.array(field, { maxLength: 6 })), {
    minLength: 1,
    maxLength: 2,
  })
  .map((messages) => frame(packBody(messages.map(([kind, fields]) => encode([kind, ...fields])))));

function readGossip(input: Buffer): Outcome {
  const reader = new FrameReader(16 * MiB);
  reader.push(input);
  for (let body = reader.next(); body !== undefined; body = reader.next()) {
    const messages = body === 'oversized' ? undefined : unpackBody(body);
    if (messages === undefined) return err('the frame is malformed');
    try {
      for (const message of messages) decodeMessage(message);
    } catch (error) {
      if (error instanceof MalformedError) return err(error.message);
      throw error;
    }
  }
  return ok(undefined);
}

const dnsQueries = fc
  .tuple(
    fc.constantFrom('web.service.consul', 'a.b.c.d', '.'),
    fc.constantFrom('A' as const, 'SRV' as const),
    fc.boolean(),
  )
  .map(([name, type, hasEdns]) => {
    const options = [{ code: 8, ip: '192.0.2.0', sourcePrefixLength: 24 }];
    const edns = { type: 'OPT', name: '.', udpPayloadSize: 4096, options } as dnsPacket.Answer;
    return dnsPacket.encode({
      type: 'query',
      questions: [{ name, type }],
      additionals: hasEdns ? [edns] : [],
    });
  });

/** An archive of these files, before it is compressed. */
export function tarOf(files: readonly (readonly [name: string, text: string])[]): Promise<Buffer> {
  const tar = pack();
  for (const [name, text] of files) tar.entry({ name, mtime: new Date(0) }, text);
  tar.finalize();
  return buffer(tar as AsyncIterable<Buffer>);
}

export function archiveFiles(state = 'state'): (readonly [string, string])[] {
  const files = [['meta.json', '{"Version":2,"ID":"1-2-3"}'] as const, ['state.bin', state] as const];
  const sums = files.map(([name, text]) => [name, createHash('sha256').update(text).digest('hex')] as const);
  return [...files, ['SHA256SUMS', renderSums(sums)]];
}

/** The first bytes of an input choose the files. The others damage the archive, before or after its compression. */
async function readCraftedArchive(input: Buffer): Promise<Outcome> {
  const [order = 0, isAfter = 0, how = 0, ...changes] = input.subarray(0, 16);
  const files = archiveFiles();
  const extra =
    [[], [], [], files.slice(1, 2), [['other', 'a'] as const], [['a'.repeat(300), ''] as const]][order % 6] ??
    [];
  const tar = await tarOf([...files.slice(order % 7 === 6 ? 1 : 0), ...extra]);
  const spoil = (bytes: Buffer): Buffer => {
    const [high = 0, low = 0, byte = 0] = changes;
    const at = (high * 256 + low) % bytes.length;
    if (how % 4 === 1) return bytes.subarray(0, at);
    if (how % 4 === 2) bytes[at] = byte;
    return how % 4 === 3 ? Buffer.concat([bytes.subarray(0, at), input, bytes.subarray(at)]) : bytes;
  };
  const archive = isAfter % 2 === 1 ? spoil(gzipSync(tar)) : gzipSync(spoil(tar));
  return readArchive(Readable.from([archive.subarray(0, 7), archive.subarray(7)]), undefined);
}

let baseline: Report | undefined;

/** Does what `report show`, `html`, `gate` and `diff` do. */
function readReport(input: Buffer): Outcome {
  const parsed = parseReport(input.toString());
  if (!parsed.ok) return parsed;
  baseline ??= (parseReport(fullReport) as { value: Report }).value;
  const report = parsed.value;
  const texts = [reportText(report), samplesText(report), reportHtml(report)];
  evaluateGates(report, defaultThresholds, 0);
  for (const [a, b] of [
    [baseline, report],
    [report, baseline],
    [report, { ...report, run: { ...report.run, id: 'another' } }],
    [report, { ...report, run: { ...report.run, durationMs: report.run.durationMs + 1 } }],
  ] as const) {
    const comparison = compareReports(a, b, defaultThresholds, { force: true });
    texts.push(comparisonText(comparison), diffHtml(comparison, ...windowsOf(a, b)));
  }
  return ok(texts);
}

function readHead(input: Buffer): Outcome {
  const text = input.toString('latin1');
  const end = text.indexOf('\r\n\r\n');
  const head = end <= 8 * KiB ? parsePlainHead(text.slice(0, Math.max(0, end))) : undefined;
  repairedRequest(
    Object.assign(new Error(), { code: 'HPE_LF_EXPECTED', rawPacket: input.subarray(0, 64 * KiB) }),
  );
  const [, target = ''] = text.split(' ', 2);
  const [path = '', raw = ''] = target.split('?', 2);
  const query = Query.parse(raw);
  parseUint64(query?.get('index') ?? '');
  cleanPath(path);
  return head === undefined ? err("Node's parser has to read it") : ok(head);
}

async function readCheckedResponse(input: Buffer): Promise<Outcome> {
  const socket = new PassThrough();
  const repaired = withLenientAnswers(socket).toArray();
  for (let at = 0; at < input.length; at += 1000) socket.write(input.subarray(at, at + 1000));
  socket.end();
  return ok(await repaired);
}

/** As the dispatcher does before a route sees the body. */
function ofBody(decode: (input: Buffer) => Outcome): Parser['run'] {
  return (input) => (hasMoreValues(input, jsonValuesMax) ? err('too many values') : decode(input));
}

function ofText(parse: (input: string) => Outcome): Parser['run'] {
  return (input) => parse(input.toString());
}

function andThen<T>(result: Result<T, string>, use: (value: T) => Outcome): Outcome {
  return result.ok ? use(result.value) : result;
}

const row = {
  Node: { Node: 'web-1'.repeat(12), Meta: { a: 'b' } },
  Service: { Port: 80, Tags: ['web'] },
  Checks: [{ Status: 'passing' }],
};
const scope = { variables: { 'name.full': 'geo-7', 'name.suffix': '7' }, match: () => '1' };
const machine = {
  hostname: 'a',
  defaultInterface: 'eth0',
  interfaces: [
    {
      interface: 'eth0',
      address: '10.0.0.5',
      family: 'IPv4',
      prefixBits: 24,
      mac: '',
      loopback: false,
      flags: ['up'],
    },
  ],
} as const;

export const parsers = {
  'HTTP request': { inputs: inputsOf(grammars.httpHead, 'latin1'), bytesMax: MiB, run: readHead },
  'HTTP response to a check': {
    inputs: inputsOf(grammars.httpResponse),
    bytesMax: MiB,
    run: readCheckedResponse,
    slowness: 5,
  },
  'URL of a check': {
    inputs: inputsOf(grammars.url),
    bytesMax: 64 * KiB,
    run: (input) => andThen(parseGoUrl(input.toString('latin1')), (url) => ok(resolveGoUrl(url, url))),
  },
  "hosts' frames": { inputs: damaged(hostFrames), bytesMax: 128 * KiB, run: readHostFrames, slowness: 2 },
  "hosts' differences": {
    inputs: damaged(differences),
    bytesMax: 16 * MiB,
    run: (input) => {
      try {
        return ok(applyDifference(Buffer.alloc(100), input, 8 * MiB));
      } catch (error) {
        // It throws by contract, and its caller reports the message.
        return err((error as Error).message);
      }
    },
  },
  "hosts' requests": {
    inputs: inputsOf(grammars.hostRequest),
    bytesMax: 4 * MiB,
    run: ofBody((input) => (input.includes('datacenter') ? decodeAttach(input) : decodeHeartbeat(input))),
    slowness: 2,
  },
  JSON: { inputs: inputsOf(grammars.json), bytesMax: 16 * MiB, run: ofBody(decodeJsonBody) },
  base64: { inputs: inputsOf(grammars.base64), bytesMax: 8 * MiB, run: ofText(decodeGoBase64) },
  duration: {
    inputs: inputsOf(grammars.duration),
    bytesMax: 16 * MiB,
    run: ofText((input) => andThen(parseGoDuration(input), (ns) => (Number.isFinite(ns) ? ok(ns) : err('')))),
  },
  filter: {
    inputs: inputsOf(grammars.filter),
    bytesMax: 8 * KiB,
    run: ofText((input) => {
      const compiled = compileFilter(input, checkServiceNodeShape);
      return compiled.ok ? ok(compiled.value(row)) : err(compiled.error.text);
    }),
    slowness: 2,
  },
  'regular expression': {
    inputs: inputsOf(grammars.regexp),
    bytesMax: 8 * KiB,
    run: ofText((input) => {
      const compiled = compileGoRegexp(input);
      return compiled.ok ? ok(compiled.value.matcher(row.Node.Node).find()) : err(compiled.error.text);
    }),
    slowness: 4,
  },
  'query template': {
    inputs: inputsOf(grammars.template),
    bytesMax: 512 * KiB,
    run: ofText((input) => andThen(parseInterpolated(input), (parsed) => parsed.evaluate(scope))),
  },
  'address template': {
    inputs: inputsOf(grammars.addressTemplate),
    bytesMax: 64 * KiB,
    run: ofText((input) => fillAddressTemplate(input, machine)),
  },
  HCL: { inputs: inputsOf(grammars.hcl), bytesMax: 4 * MiB, run: ofText(parseHcl) },
  'ACL rules': { inputs: inputsOf(grammars.aclRules), bytesMax: 4 * MiB, run: ofText(parseRules) },
  'warnings of ACL rules': {
    inputs: inputsOf(grammars.aclRules),
    bytesMax: 512 * KiB,
    run: ofText((rules) => {
      const warning = policyWarning({ name: 'a', rules });
      return warning === undefined ? ok(undefined) : err(warning.text);
    }),
  },
  'legacy ACL rules': { inputs: inputsOf(grammars.hcl), bytesMax: 4 * MiB, run: ofText(translateRules) },
  'arguments of retry_join': {
    inputs: inputsOf(grammars.cloudArguments),
    bytesMax: 64 * KiB,
    run: ofText(parseArguments),
  },
  'DNS query': {
    inputs: damaged(dnsQueries),
    bytesMax: 64 * KiB,
    run: (input) => (readQuery(input).kind === 'query' ? ok(undefined) : err('it is not a query')),
  },
  gossip: { inputs: damaged(gossipFrames), bytesMax: 16 * MiB, run: readGossip },
  archive: {
    inputs: fc.noBias(fc.uint8Array({ minLength: 6, maxLength: 12 })).map((bytes) => Buffer.from(bytes)),
    bytesMax: 4 * MiB,
    run: readCraftedArchive,
    slowness: 5,
  },
  report: { inputs: reports, bytesMax: 4 * MiB, run: readReport, slowness: 25 },
} satisfies Record<string, Parser>;
