import type { ClientHttp2Session, IncomingHttpHeaders } from 'node:http2';
import { unescape } from 'node:querystring';
import { checkTls } from './check-tls.ts';
import { startDeadline } from './deadline.ts';
import type { CheckDefinition } from './definition.ts';
import { goNetworkError } from './go-errors.ts';
import { openSession } from './http2-session.ts';
import type { Probe, ProbeResult } from './probe.ts';
import { networkTimeoutMs } from './probe-tcp.ts';
import { Chunks } from '../../src/kernel/chunks.ts';

type Protobuf = typeof import('protobufjs/minimal.js');

const statusNames = ['UNKNOWN', 'SERVING', 'NOT_SERVING', 'SERVICE_UNKNOWN'];
const servingStatus = 1;

/** Go's names of gRPC's status codes, from 0. */
const codeNames = (
  'OK Canceled Unknown InvalidArgument DeadlineExceeded NotFound AlreadyExists PermissionDenied ResourceExhausted ' +
  'FailedPrecondition Aborted OutOfRange Unimplemented Internal Unavailable DataLoss Unauthenticated'
).split(' ');

/** The code for a response that is not gRPC, by its HTTP status. */
const codesOfHttp: Readonly<Record<string, string>> = {
  400: 'Internal',
  401: 'Unauthenticated',
  403: 'PermissionDenied',
  404: 'Unimplemented',
  429: 'Unavailable',
  502: 'Unavailable',
  503: 'Unavailable',
  504: 'Unavailable',
};

/** A message follows a flag for compression and four bytes with its length. */
const prefixBytes = 5;
const responseBytesMax = 4 * 1024 * 1024;

interface Response {
  /** With the trailers. */
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
}

/**
 * Calls the gRPC health service (grpc.health.v1.Health/Check) of `host:port/service`; without a service it asks for
 * the whole server. Only SERVING passes. The call is made on plain HTTP/2, because the gRPC library has its own rules for
 * proxies and names, and sends an IP address as the server's name, which Node 26 refuses.
 */
export function grpcProbe(definition: CheckDefinition): Probe {
  const slash = definition.grpc.indexOf('/');
  const server = slash < 0 ? definition.grpc : definition.grpc.slice(0, slash);
  const service = slash < 0 ? '' : definition.grpc.slice(slash + 1);
  const timeoutMs = networkTimeoutMs(definition);
  return async (outer, agentTls) => {
    const { default: protobuf } = await import('protobufjs/minimal.js');
    const deadline = startDeadline(outer, timeoutMs);
    const tls = definition.grpcUseTls ? checkTls(definition, agentTls) : undefined;
    let session: ClientHttp2Session | undefined;
    try {
      session = await openSession('grpcCheck', server, tls, deadline.signal);
      const response = await call(session, encodeHealthRequest(protobuf, service), timeoutMs);
      return verdict(protobuf, definition.grpc, response);
    } catch (error) {
      if (deadline.timedOut()) return late;
      if (outer.aborted) return failure('Canceled', 'context canceled');
      return failure('Unavailable', goNetworkError(error, 'tcp', server));
    } finally {
      deadline.dispose();
      session?.destroy();
    }
  };
}

function call(session: ClientHttp2Session, message: Buffer, timeoutMs: number): Promise<Response> {
  return new Promise((resolve, reject) => {
    const stream = session.request({
      ':method': 'POST',
      ':path': '/grpc.health.v1.Health/Check',
      'content-type': 'application/grpc',
      te: 'trailers',
      // It has at most eight digits.
      'grpc-timeout': `${Math.min(Math.ceil(timeoutMs), 99_999_999)}m`,
    });
    const headers: IncomingHttpHeaders = {};
    const chunks = new Chunks();
    for (const event of ['response', 'trailers']) stream.once(event, (more) => Object.assign(headers, more));
    stream.on('data', (chunk: Buffer) => {
      chunks.push(chunk);
      if (chunks.bytes > responseBytesMax) stream.destroy(new Error('the response is too large'));
    });
    stream.on('error', reject).once('close', () => {
      const isWhole = 'grpc-status' in headers || (':status' in headers && !isGrpc(headers));
      if (isWhole) resolve({ headers, body: Buffer.concat(chunks.take()) });
      else reject(new Error('the server ended the call without a status'));
    });
    const prefix = Buffer.alloc(prefixBytes);
    prefix.writeUInt32BE(message.length, 1);
    stream.end(Buffer.concat([prefix, message]));
  });
}

function isGrpc(headers: IncomingHttpHeaders): boolean {
  return headers['content-type']?.startsWith('application/grpc') === true;
}

function verdict(protobuf: Protobuf, address: string, { headers, body }: Response): ProbeResult {
  if (!isGrpc(headers)) {
    const status = String(headers[':status']);
    return failure(codesOfHttp[status] ?? 'Unknown', `the response is not gRPC: HTTP status ${status}`);
  }
  const number = String(headers['grpc-status']);
  const code = (/^\d+$/.test(number) && codeNames[Number(number)]) || `Code(${number})`;
  if (code === 'DeadlineExceeded') return late;
  if (code !== 'OK') return failure(code, unescape(String(headers['grpc-message'] ?? '')));
  const status = statusIn(protobuf, body);
  if (status === undefined) return failure('Internal', 'the response is not that of the health service');
  if (status === servingStatus) return { status: 'passing', output: `gRPC check ${address}: success` };
  return { status: 'critical', output: `gRPC ${address} serving status: ${statusNames[status] ?? status}` };
}

/** Undefined: the body is not one uncompressed message. */
function statusIn(protobuf: Protobuf, body: Buffer): number | undefined {
  try {
    const isOne = body[0] === 0 && body.readUInt32BE(1) === body.length - prefixBytes;
    return isOne ? decodeHealthStatus(protobuf, body.subarray(prefixBytes)) : undefined;
  } catch {
    return undefined;
  }
}

/** A failed probe, with Go's text for the gRPC status. */
function failure(code: string, details: string): ProbeResult {
  return { status: 'critical', output: `rpc error: code = ${code} desc = ${details}` };
}

const late = failure('DeadlineExceeded', 'context deadline exceeded');

/** HealthCheckRequest { string service = 1 }. */
export function encodeHealthRequest(protobuf: Protobuf, service: string): Buffer {
  if (service === '') return Buffer.alloc(0);
  return Buffer.from(protobuf.Writer.create().uint32(0x0a).string(service).finish());
}

/** Decodes HealthCheckResponse { ServingStatus status = 1 }. 0 is UNKNOWN. */
function decodeHealthStatus(protobuf: Protobuf, bytes: Buffer): number {
  const reader = protobuf.Reader.create(bytes);
  let status = 0;
  while (reader.pos < reader.len) {
    const tag = reader.uint32();
    if (tag === 0x08) status = reader.int32();
    // Later versions of the service may say more.
    else reader.skipType(tag & 7);
  }
  return status;
}
