import { jsonType, type Reply } from '../../../compat/wire/http.ts';
import type { GatewayPort } from '../../ports/gateway-port.ts';
import { ConnectionError } from '../http/connection.ts';
import { bodyText } from './consul-requests.ts';
import { decodeNames } from './decode.ts';
import { defaultBounds } from './http-consul-reader.ts';
import type { Consul } from '../consul.ts';
import { inTime } from '../../../src/kernel/clock.ts';
import { cutOverDatacenters, isConsulRetired } from '../../ports/heard-datacenters.ts';

/** How long the list of datacenters is cached. Guess: it seldom changes. */
const keptMs = 30_000;

/** How long the first list may take. */
const firstMsMax = 1000;

type Gateway = Pick<GatewayPort, 'datacenter' | 'clock' | 'wan' | 'view'>;

/**
 * Whether requests for a datacenter go through Consul. A datacenter that has gateways is reached only through them, even while
 * they are down, and so is one that has cut over. Its Consul may be abandoned, and would acknowledge writes that nobody reads.
 */
export function isBehindSource(
  { wan, view }: Pick<GatewayPort, 'wan' | 'view'>,
  datacenter: string,
): boolean {
  return wan?.datacenters().includes(datacenter) !== true && !isConsulRetired(view, datacenter);
}

/** The other datacenters as Consul reaches them: their servers may still be Consul's. */
export class SourceDatacenters {
  readonly #gateway: Gateway;
  readonly #consul: Consul;
  readonly #mayBeOff: () => boolean;
  #known: readonly string[] | undefined;
  #reading: Promise<readonly string[]> = Promise.resolve([]);
  #readMs = -Infinity;
  /** When the last reading failed, if it took longer than `firstMsMax`. For `keptMs`, nobody waits for another one. */
  #silentMs = -Infinity;

  /** `mayBeOff`: whether the migration is so far that Consul may be off permanently. */
  constructor(gateway: Gateway, consul: Consul, mayBeOff: () => boolean) {
    this.#gateway = gateway;
    this.#consul = consul;
    this.#mayBeOff = mayBeOff;
  }

  /** Whether a datacenter that `names` lacks may exist, because Consul has not responded since this gateway started. */
  get isIncomplete(): boolean {
    return this.#known === undefined && !this.#mayBeOff();
  }

  /** The nearest first, as Consul last told them. */
  async names(): Promise<readonly string[]> {
    const { monoMs } = this.#gateway.clock;
    if (monoMs() - this.#readMs >= keptMs) {
      this.#readMs = monoMs();
      this.#reading = this.#read();
    }
    if (this.#known !== undefined || monoMs() - this.#silentMs < keptMs) return this.#known ?? [];
    return (await inTime(this.#gateway.clock, firstMsMax, this.#reading)) ?? [];
  }

  /** @throws Error when Consul does not respond */
  async ask(
    datacenter: string,
    path: string,
    token: string,
  ): Promise<{ readonly status: number; readonly body: Uint8Array }> {
    if (!isBehindSource(this.#gateway, datacenter))
      throw new Error(`no gateway in ${datacenter} is reachable`);
    const at = `${path}${path.includes('?') ? '&' : '?'}dc=${encodeURIComponent(datacenter)}`;
    const answer = await this.#consul.forClient.ask({ method: 'GET', path: at, token });
    if (answer.kind !== 'answer') throw new Error(answer.why);
    return answer;
  }

  /** Reads the catalog of a datacenter by path. A datacenter that Consul does not know has an empty catalog. */
  catalogOf(datacenter: string, token: string): (path: string) => Promise<Reply> {
    return async (path) => {
      const isKnown =
        cutOverDatacenters(this.#gateway.view).includes(datacenter) ||
        (await this.names()).includes(datacenter);
      if (!isKnown && this.isIncomplete) throw new Error('Consul has not listed its datacenters');
      const { status, body } = isKnown
        ? await this.ask(datacenter, path, token)
        : { status: 200, body: '[]' };
      return { kind: 'reply', status, body, contentType: jsonType };
    };
  }

  async #read(): Promise<readonly string[]> {
    const path = '/v1/catalog/datacenters';
    const { requests } = this.#consul.forClient;
    try {
      const answer = await requests.getWhole(path, defaultBounds.other);
      const names = requests.decode(decodeNames(bodyText(answer)), path);
      this.#known = names.filter((name) => name !== this.#gateway.datacenter);
    } catch (error) {
      const nowMs = this.#gateway.clock.monoMs();
      this.#silentMs = nowMs - this.#readMs >= firstMsMax ? nowMs : -Infinity;
      // Without a list, no other datacenter would be found until the next reading.
      if (this.#known === undefined) this.#readMs = -Infinity;
      if (!(error instanceof ConnectionError)) throw error;
    }
    return this.#known ?? [];
  }
}
