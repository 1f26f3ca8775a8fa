import { lookup as systemLookup, Resolver } from 'node:dns/promises';
import { isIP, type LookupFunction } from 'node:net';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { callbackify } from 'node:util';
import { hasUsualOrder, parsedFile, parseHosts, parseResolvConf } from './resolver-files.ts';

// Finds the addresses of names, so that a lookup that hangs delays no other name.
//
// Node runs the system's resolver on two threads, and a silent name server blocks each for many seconds. So the hosts file is read
// here, and DNS is asked without a thread. The system gets only names that neither knows: it may have other sources, such as mDNS.

export interface NameSources {
  /** The directory with hosts, resolv.conf and nsswitch.conf. */
  readonly directory: string;
  /** Default: those of the system. */
  readonly servers?: readonly string[];
  readonly system: (name: string) => Promise<readonly string[]>;
}

/** Some name servers never respond to questions for IPv6. */
const ipv6GraceMs = 100;

export class Names {
  readonly #sources: NameSources;
  readonly #hosts;
  readonly #conf;
  readonly #isUsual;
  readonly #open = new Map<string, Promise<readonly string[]>>();
  /** A name for which DNS was silent will hang in the system too. Such names share one thread, and leave the other free. */
  #isHanging = false;

  constructor(sources: NameSources) {
    this.#sources = sources;
    this.#hosts = parsedFile(join(sources.directory, 'hosts'), parseHosts);
    this.#conf = parsedFile(join(sources.directory, 'resolv.conf'), parseResolvConf);
    this.#isUsual = parsedFile(join(sources.directory, 'nsswitch.conf'), hasUsualOrder);
  }

  /** Simultaneous lookups of one name share their result. Rejects with the error of the system's resolver. */
  addresses(name: string): Promise<readonly string[]> {
    const open = this.#open.get(name) ?? this.#find(name).finally(() => this.#open.delete(name));
    this.#open.set(name, open);
    return open;
  }

  async #find(name: string): Promise<readonly string[]> {
    const { system } = this.#sources;
    if (isIP(name) !== 0) return [name];
    if (process.platform !== 'linux' || !this.#isUsual()) return system(name);
    const listed = this.#hosts().get(name.toLowerCase().replace(/\.$/, ''));
    if (listed !== undefined) return listed;
    if (/(^|\.)localhost\.?$/i.test(name)) return ['127.0.0.1', '::1'];
    for (const candidate of this.#candidates(name)) {
      const found = await this.#ask(candidate);
      if (found === 'silent') return this.#afterSilence(name);
      if (found.length > 0) return found;
    }
    return system(name);
  }

  /** Nothing waits for the thread, or a name would stay unknown long after DNS has returned. */
  async #afterSilence(name: string): Promise<readonly string[]> {
    if (this.#isHanging)
      throw Object.assign(new Error(`lookup ${name}: the name server does not respond`), {
        code: 'EAI_AGAIN',
        hostname: name,
      });
    this.#isHanging = true;
    return this.#sources.system(name).finally(() => (this.#isHanging = false));
  }

  #candidates(name: string): readonly string[] {
    if (name.endsWith('.')) return [name];
    const { search, ndots } = this.#conf();
    const searched = search.map((domain) => `${name}.${domain}`);
    return name.split('.').length > ndots ? [name, ...searched] : [...searched, name];
  }

  async #ask(name: string): Promise<readonly string[] | 'silent'> {
    const { timeoutMs, attempts } = this.#conf();
    // A new resolver reads the present name servers, and has no cache.
    const resolver = new Resolver({ timeout: timeoutMs, tries: attempts });
    if (this.#sources.servers !== undefined) resolver.setServers(this.#sources.servers);
    let isSilent = false;
    const none = ({ code }: NodeJS.ErrnoException): string[] => {
      isSilent ||= code === 'ETIMEOUT';
      return [];
    };
    const asked = resolver.resolve6(name).catch(none);
    const ipv4 = await resolver.resolve4(name).catch(none);
    const ipv6 = await (ipv4.length === 0
      ? asked
      : Promise.race([asked, delay(ipv6GraceMs, [], { ref: false })]));
    resolver.cancel();
    return isSilent && ipv4.length + ipv6.length === 0 ? 'silent' : [...ipv4, ...ipv6];
  }
}

const names = new Names({
  directory: '/etc',
  system: async (name) => (await systemLookup(name, { all: true })).map(({ address }) => address),
});

export const addressesOf = (name: string): Promise<readonly string[]> => names.addresses(name);

/** For the option `lookup` of Node's connections. */
export const lookup: LookupFunction = (name, { all }, callback) => {
  callbackify(addressesOf)(name, (error, found) => {
    if (error !== null) return callback(error, []);
    const [first = ''] = found;
    if (all !== true) return callback(null, first, isIP(first));
    return callback(
      null,
      found.map((address) => ({ address, family: isIP(address) })),
    );
  });
};
