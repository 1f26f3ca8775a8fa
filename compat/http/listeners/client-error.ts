import { TLSSocket } from 'node:tls';
import type { Socket } from 'node:net';

/** An error of Node's parser of requests, or of a connection. */
export type ClientError = Error & {
  readonly code?: string;
  readonly reason?: string;
  /** What the parser was given, and where in it the error is. */
  readonly rawPacket?: Buffer;
  readonly bytesParsed?: number;
};

/** What a client learns whose request cannot be read. */
export function clientErrorAnswer({ code, reason, message, rawPacket }: ClientError): string {
  const method = /^[A-Za-z]+(?= \/)/.exec(rawPacket?.toString('latin1') ?? '')?.[0];
  if (code === 'HPE_INVALID_METHOD' && method !== undefined) {
    return answer('405 Method Not Allowed', `method ${method} not allowed`, [
      'Allow: OPTIONS,GET,PUT,POST,DELETE',
    ]);
  }
  const [status, why] =
    code === 'ERR_HTTP_REQUEST_TIMEOUT'
      ? ['408 Request Timeout', 'the rest of the request did not come']
      : code === 'HPE_HEADER_OVERFLOW'
        ? ['431 Request Header Fields Too Large', 'see http_config.max_header_bytes']
        : ['400 Bad Request', reason ?? message];
  return answer(status, `${status}: ${why}`);
}

function answer(status: string, body: string, headers: readonly string[] = []): string {
  const head = ['Content-Type: text/plain; charset=utf-8', `Content-Length: ${Buffer.byteLength(body)}`];
  return [`HTTP/1.1 ${status}`, ...headers, ...head, 'Connection: close', '', body].join('\r\n');
}

/** Whether the connection was only opened ahead of its first request, as browsers and pools of connections do. */
export function isOpenedAhead({ code }: ClientError, socket: Socket): boolean {
  return code === 'ERR_HTTP_REQUEST_TIMEOUT' && socket.bytesRead === 0;
}

/** Whether bytes follow a request with `Connection: close`. As in Go they are ignored, and that request gets its response. */
export function followsLastRequest({ code }: ClientError): boolean {
  return code === 'HPE_CLOSED_CONNECTION';
}

/** Whether a TLS connection failed before its first request. */
export function isOfTls({ code = '' }: ClientError): boolean {
  return !/^(HPE_|ERR_HTTP_)/.test(code);
}

/** Why a handshake has failed. Undefined if the client only closed the connection, as a probe of the port does. */
export function handshakeProblem(
  error: ClientError & { readonly reason?: string },
  socket: Socket,
): string | undefined {
  const refusal = socket instanceof TLSSocket ? socket.authorizationError : undefined;
  if (refusal) return `the client's certificate is not accepted: ${String(refusal)}`;
  if (error.code?.startsWith('ERR_SSL_') !== true) return undefined;
  return [socket.remoteAddress, error.reason ?? error.code].filter(Boolean).join(': ');
}

/** For a connection above the limit of its client. Newer versions of Consul respond with 429, too. */
export function tooManyConnectionsAnswer(limit: number): string {
  const body = `This address has ${limit} connections to the gateway: close some, or raise limits.http_max_conns_per_client`;
  return `HTTP/1.1 429 Too Many Requests\r\nContent-Type: text/plain\r\nContent-Length: ${body.length}\r\nConnection: close\r\n\r\n${body}`;
}
