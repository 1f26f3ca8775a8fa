import { once } from 'node:events';
import { isIP } from 'node:net';
import { createSecureContext } from 'node:tls';
import type { ChannelCredentials, Client, ServiceError } from '@grpc/grpc-js';
import { trustMachineAuthorities } from '../../src/io/host/machine-authorities.ts';
import type { TlsFiles } from '../config/tls-files.ts';
import type { CheckDefinition } from './definition.ts';
import { splitHostPort, withHost } from './go-errors.ts';
import type { Probe, ProbeResult } from './probe.ts';
import { networkTimeoutMs } from './probe-tcp.ts';
import { addressesOf } from '../../src/io/host/lookup.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { startDeadline } from './deadline.ts';

type Grpc = typeof import('@grpc/grpc-js');
type Protobuf = typeof import('protobufjs/minimal.js');

const statusNames = ['UNKNOWN', 'SERVING', 'NOT_SERVING', 'SERVICE_UNKNOWN'];
const servingStatus = 1;

/**
 * Calls the gRPC health service (grpc.health.v1.Health/Check) of `host:port/service`; without a service it asks for
 * the whole server. Only SERVING passes. The gRPC library is loaded with the first such check.
 */
export function grpcProbe(definition: CheckDefinition): Probe {
  const slash = definition.grpc.indexOf('/');
  const server = slash < 0 ? definition.grpc : definition.grpc.slice(0, slash);
  const service = slash < 0 ? '' : definition.grpc.slice(slash + 1);
  return async (signal, agentTls) => {
    const [grpc, { default: protobuf }] = await Promise.all([
      import('@grpc/grpc-js'),
      import('protobufjs/minimal.js'),
    ]);
    const dueMs = Date.now() + networkTimeoutMs(definition);
    let result: ProbeResult = {
      status: 'critical',
      output: goStatus(grpc, grpc.status.CANCELLED, 'canceled'),
    };
    const unavailable = goStatus(grpc, grpc.status.UNAVAILABLE, '');
    const targets = await targetsOf(server, signal, networkTimeoutMs(definition)).catch(errorText);
    if (typeof targets === 'string') return { status: 'critical', output: unavailable + targets };
    for (const { target, name } of targets) {
      if (signal.aborted) break;
      const serverName = definition.tlsServerName || name;
      const client = new grpc.Client(target, credentialsOf(grpc, definition, agentTls), {
        // Every run uses its own connection, without a proxy and without hidden retries.
        'grpc.use_local_subchannel_pool': 1,
        'grpc.enable_http_proxy': 0,
        'grpc.enable_retries': 0,
        ...(name !== undefined && { 'grpc.default_authority': withHost(server) }),
        ...(serverName !== undefined && { 'grpc.ssl_target_name_override': serverName }),
      });
      const request = encodeHealthRequest(protobuf, service);
      const decode = (bytes: Buffer): number => decodeHealthStatus(protobuf, bytes);
      const tried = await ask(grpc, client, definition, request, decode, { signal, dueMs }).finally(() =>
        client.close(),
      );
      if (!tried.output.startsWith(unavailable)) return tried;
      if (target === targets[0]?.target) result = tried;
    }
    return result;
  };
}

/** The library would look a name up on the system's two threads, so it gets addresses. A target has those of one family. */
async function targetsOf(
  server: string,
  signal: AbortSignal,
  msMax: number,
): Promise<readonly { readonly target: string; readonly name?: string }[]> {
  const place = splitHostPort(server);
  if ('problem' in place || isIP(place.host) !== 0 || signal.aborted) return [{ target: server }];
  const deadline = startDeadline(signal, msMax);
  const late = once(deadline.signal, 'abort').then(() =>
    Promise.reject(new Error(`lookup ${place.host}: i/o timeout`)),
  );
  const addresses = await Promise.race([addressesOf(place.host), late]).finally(() => deadline.dispose());
  return [4, 6].flatMap((family) => {
    const own = addresses
      .filter((each) => isIP(each) === family)
      .map((each) => `${family === 6 ? `[${each}]` : each}:${place.port}`);
    return own.length === 0 ? [] : { target: `ipv${family}:${own.join(',')}`, name: place.host };
  });
}

function credentialsOf(
  grpc: Grpc,
  definition: CheckDefinition,
  agentTls: TlsFiles | undefined,
): ChannelCredentials {
  if (!definition.grpcUseTls) return grpc.credentials.createInsecure();
  trustMachineAuthorities();
  const verify = { rejectUnauthorized: !definition.tlsSkipVerify };
  if (agentTls === undefined) return grpc.credentials.createSsl(null, null, null, verify);
  return grpc.credentials.createFromSecureContext(createSecureContext(agentTls), verify);
}

function ask(
  grpc: Grpc,
  client: Client,
  definition: CheckDefinition,
  request: Buffer,
  decode: (bytes: Buffer) => number,
  { signal, dueMs }: { readonly signal: AbortSignal; readonly dueMs: number },
): Promise<ProbeResult> {
  return new Promise((resolve) => {
    const call = client.makeUnaryRequest(
      '/grpc.health.v1.Health/Check',
      (bytes: Buffer) => bytes,
      decode,
      request,
      new grpc.Metadata(),
      { deadline: dueMs },
      (error: ServiceError | null, status?: number) => {
        signal.removeEventListener('abort', cancel);
        resolve(error === null ? verdict(definition.grpc, status) : failure(grpc, error));
      },
    );
    const cancel = (): void => call.cancel();
    signal.addEventListener('abort', cancel, { once: true });
  });
}

function verdict(address: string, status: number | undefined): ProbeResult {
  if (status === servingStatus) return { status: 'passing', output: `gRPC check ${address}: success` };
  return {
    status: 'critical',
    output: `gRPC ${address} serving status: ${statusNames[status ?? 0] ?? status}`,
  };
}

function failure(grpc: Grpc, error: ServiceError): ProbeResult {
  const late = error.code === grpc.status.DEADLINE_EXCEEDED;
  return {
    status: 'critical',
    output: goStatus(grpc, error.code, late ? 'context deadline exceeded' : error.details),
  };
}

/**
 * Go's text for a status, `rpc error: code = NotFound desc = …`. Its names are those of the constants in camel case.
 */
function goStatus(grpc: Grpc, code: number, details: string): string {
  const name = (grpc.status[code] ?? 'UNKNOWN').toLowerCase();
  const goName = name.replaceAll(/(?:^|_)([a-z])/g, (_match, letter: string) => letter.toUpperCase());
  return `rpc error: code = ${goName} desc = ${details}`;
}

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
