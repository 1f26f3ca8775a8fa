import { createSecureContext } from 'node:tls';
import type { ChannelCredentials, Client, ServiceError } from '@grpc/grpc-js';
import { trustMachineAuthorities } from '../../src/io/host/machine-authorities.ts';
import type { TlsFiles } from '../config/tls-files.ts';
import type { CheckDefinition } from './definition.ts';
import { withHost } from './go-errors.ts';
import type { Probe, ProbeResult } from './probe.ts';
import { networkTimeoutMs } from './probe-tcp.ts';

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
    if (signal.aborted)
      return { status: 'critical', output: goStatus(grpc, grpc.status.CANCELLED, 'canceled') };
    const client = new grpc.Client(withHost(server), credentialsOf(grpc, definition, agentTls), {
      // Every run uses its own connection, without a proxy and without hidden retries.
      'grpc.use_local_subchannel_pool': 1,
      'grpc.enable_http_proxy': 0,
      'grpc.enable_retries': 0,
      ...(definition.tlsServerName !== '' && { 'grpc.ssl_target_name_override': definition.tlsServerName }),
    });
    try {
      return await ask(
        grpc,
        client,
        definition,
        encodeHealthRequest(protobuf, service),
        (bytes) => decodeHealthStatus(protobuf, bytes),
        signal,
      );
    } finally {
      client.close();
    }
  };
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
  signal: AbortSignal,
): Promise<ProbeResult> {
  return new Promise((resolve) => {
    const call = client.makeUnaryRequest(
      '/grpc.health.v1.Health/Check',
      (bytes: Buffer) => bytes,
      decode,
      request,
      new grpc.Metadata(),
      { deadline: Date.now() + networkTimeoutMs(definition) },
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
