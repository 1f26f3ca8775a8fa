import { forwardedToken } from '../../../compat/proxy/upstream-request.ts';
import { errorText } from '../../../src/kernel/error-text.ts';
import { isCompared } from '../../../src/state/migration/phases.ts';
import type { PartContext } from '../../ports/parts.ts';
import type { GatewayReader } from './answers/gateway-reader.ts';
import type { Intake } from './intake.ts';

interface DnsReadParts {
  readonly gatewayReader: GatewayReader;
  readonly intake: Pick<Intake, 'sample' | 'observed'>;
}

const endpoints = { service: 'health-service', node: 'catalog-node' } as const;
/** Leaves most of the request limit to other reads. */
const namesPerTickMax = 10;

/**
 * Has the look-ups of DNS compared. Responses are shuffled and cut short, so two correct ones differ. What is compared is the read
 * of the catalog from which an answer is made, with the DNS token.
 */
export class DnsReads {
  readonly #context: PartContext;
  readonly #parts: DnsReadParts;
  /** With the number of look-ups for which each stands. */
  readonly #paths = new Map<string, number>();

  constructor(context: PartContext, parts: DnsReadParts) {
    this.#context = context;
    this.#parts = parts;
  }

  lookedUp(what: keyof typeof endpoints, name: string): void {
    if (this.#paths.size >= namesPerTickMax || !/^\w[\w.-]*$/.test(name)) return;
    const rule = this.#context.phases.catalog;
    const weight = rule !== undefined && isCompared(rule.phase) ? this.#parts.intake.sample(rule) : 0;
    const path = `/v1/${endpoints[what].replace('-', '/')}/${name}`;
    if (weight > 0) this.#paths.set(path, weight + (this.#paths.get(path) ?? 0));
  }

  tick(): void {
    for (const [path, weight] of this.#paths)
      this.#read(path, weight).catch((error: unknown) =>
        this.#context.gateway.log.error({ why: errorText(error) }, 'a DNS look-up could not be compared'),
      );
    this.#paths.clear();
  }

  async #read(url: string, weight: number): Promise<void> {
    const { gateway, settings, callerOf } = this.#context;
    const { gatewayReader, intake } = this.#parts;
    const token = forwardedToken(settings.acl.dnsToken);
    const caller = await callerOf(token);
    const asked = gatewayReader.asked({ method: 'GET', url, body: new Uint8Array(), caller, token });
    // The client got SERVFAIL, which is counted.
    if (asked === undefined || caller.refusal !== undefined) return;
    const startMs = gateway.clock.monoMs();
    const answer = await gatewayReader.read(url, caller);
    if (answer === undefined) return;
    const { status, index, body } = answer === 'too-large' ? { status: 200, index: 0, body: null } : answer;
    const request = { ...asked.request, remoteAddress: 'DNS' };
    const tookMs = gateway.clock.monoMs() - startMs;
    intake.observed({ request, answeredBy: 'here', status, index, body, tookMs }, weight);
  }
}
