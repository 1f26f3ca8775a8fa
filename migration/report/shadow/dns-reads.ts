import { observedBytesMax } from '../../../compat/http/interceptor.ts';
import { forwardedToken } from '../../../compat/proxy/upstream-request.ts';
import { errorText } from '../../../src/kernel/error-text.ts';
import { isCompared } from '../../../src/state/migration/phases.ts';
import type { PartContext } from '../../ports/parts.ts';
import type { GatewayReader } from './answers/gateway-reader.ts';

interface DnsReadParts {
  readonly gatewayReader: GatewayReader;
  readonly isSampledKey: (subject: string) => boolean;
  readonly note: (text: string) => void;
}

const endpoints = { service: 'health-service', node: 'catalog-node' } as const;
/** Leaves most of the request limit to other reads. */
const namesPerTickMax = 2;

/**
 * Has the look-ups of DNS compared. Answers are shuffled and cut short, so two correct ones differ. What is compared is the read
 * of the catalog from which an answer is made, with the DNS token.
 */
export class DnsReads {
  readonly #context: PartContext;
  readonly #parts: DnsReadParts;
  readonly #paths = new Set<string>();

  constructor(context: PartContext, parts: DnsReadParts) {
    this.#context = context;
    this.#parts = parts;
  }

  lookedUp(what: keyof typeof endpoints, name: string): void {
    if (this.#paths.size >= namesPerTickMax || !/^\w[\w.-]*$/.test(name)) return;
    if (this.#parts.isSampledKey(`${endpoints[what]}/${name}`))
      this.#paths.add(`/v1/${endpoints[what].replace('-', '/')}/${name}`);
  }

  tick(): void {
    if (isCompared(this.#context.phases.catalog?.phase ?? 'final')) {
      for (const path of this.#paths)
        this.#read(path).catch((error: unknown) =>
          this.#context.gateway.log.error({ why: errorText(error) }, 'a DNS look-up could not be compared'),
        );
    }
    this.#paths.clear();
  }

  async #read(url: string): Promise<void> {
    const { gateway, settings, callerOf, evidence } = this.#context;
    const { gatewayReader, note } = this.#parts;
    const token = forwardedToken(settings.acl.dnsToken);
    const caller = await callerOf(token);
    const asked = gatewayReader.asked({ method: 'GET', url, body: new Uint8Array(), caller, token });
    // The client got SERVFAIL, which is counted.
    if (asked === undefined || caller.refusal !== undefined) return;
    const startMs = gateway.clock.monoMs();
    const answer = await gatewayReader.read(url, caller);
    if (answer === undefined) return;
    if (answer === 'too-large' || answer.body.length > observedBytesMax) {
      note('Some DNS look-ups were not compared, because their services are too large.');
      return;
    }
    const { status, index, body } = answer;
    const request = { ...asked.request, remoteAddress: 'DNS' };
    evidence.observed({
      request,
      answeredBy: 'here',
      status,
      index,
      body,
      tookMs: gateway.clock.monoMs() - startMs,
    });
  }
}
