import type { ProxiedReply } from '../../compat/http/interceptor.ts';
import type { ApiRequest } from '../../compat/wire/http.ts';
import type { PhaseRule } from '../../src/state/migration/phases.ts';
import type { ObservedRead, PartContext } from '../ports/parts.ts';

interface Passed {
  readonly request: ApiRequest;
  readonly startedMs: number;
  readonly endedMs: number;
  readonly reply: ProxiedReply;
}

/** Reports responses of Consul to clients to the shadow reads, once the clients have them, many at a time. */
export class SourceReplyObserver {
  readonly #context: Pick<PartContext, 'gateway' | 'evidence'>;
  readonly #passed: Passed[] = [];

  constructor(context: Pick<PartContext, 'gateway' | 'evidence'>) {
    this.#context = context;
  }

  /** Reports the response to a read under compared `rules` that was forwarded at `startedMs` (monotonic). */
  follow(
    request: ApiRequest,
    rules: readonly PhaseRule[],
    startedMs: number,
    reply: Promise<ProxiedReply>,
  ): void {
    if (!this.#context.evidence.wants(request, rules)) return;
    reply.then(
      (answered) => this.#note(request, startedMs, answered),
      () => undefined,
    );
  }

  #note(request: ApiRequest, startedMs: number, reply: ProxiedReply): void {
    // The shadow reads run in a later turn of the event loop, after the client's response is sent.
    if (this.#passed.length === 0) setImmediate(() => this.#report());
    this.#passed.push({ request, startedMs, endedMs: this.#context.gateway.clock.monoMs(), reply });
  }

  #report(): void {
    const { evidence } = this.#context;
    for (const passed of this.#passed.splice(0)) evidence.observed(observedOf(passed));
  }
}

function observedOf({ request, startedMs, endedMs, reply }: Passed): ObservedRead {
  const { status, headers, body } = reply;
  let index = 0;
  let contentType: string | undefined;
  let encoding: string | undefined;
  for (let at = 0; at + 1 < headers.length; at += 2) {
    const name = headers[at] as string;
    const value = headers[at + 1] as string;
    // The length is compared first: this is done for every read.
    switch (name.length) {
      case 14:
        if (isNamed(name, 'X-Consul-Index', 'x-consul-index')) index = Number(value);
        break;
      case 12:
        if (isNamed(name, 'Content-Type', 'content-type')) contentType = value;
        break;
      case 16:
        if (isNamed(name, 'Content-Encoding', 'content-encoding')) encoding = value;
    }
  }
  return {
    request,
    answeredBy: 'source',
    status,
    index,
    tookMs: endedMs - startedMs,
    endedMs,
    body: body instanceof Uint8Array ? body : null,
    ...(encoding === undefined ? {} : { encoding }),
    ...(contentType === undefined ? {} : { contentType }),
  };
}

function isNamed(name: string, asConsul: string, lower: string): boolean {
  return name === asConsul || name.toLowerCase() === lower;
}
