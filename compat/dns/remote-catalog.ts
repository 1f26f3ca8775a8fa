import type { FoundName } from '../light/light-agents-port.ts';
import { agentsPath } from '../light/protocol.ts';
import { instanceOf } from '../prepared-query/instances.ts';
import { decodeNode } from '../wire/catalog-decode.ts';
import { GoFields, isJsonObject, type JsonObject, type JsonValue } from '../wire/go-json.ts';
import { decodeJsonBody } from '../wire/json-body.ts';
import { ipText, parseIp, type IpBytes } from './addresses.ts';
import { endpointOf, isBelow, isUsable, type DnsCatalog, type Endpoint } from './dns-catalog.ts';

/**
 * Sends a GET request to the HTTP API of the gateway or Consul that has the catalog. Undefined: no answer. `clientIp`: for
 * whom it is asked.
 */
export type AskRemote = (
  path: string,
  clientIp?: string,
) => Promise<{ readonly status: number; readonly body: string | Uint8Array } | undefined>;

/**
 * How long an answer is reused, so that a burst of equal questions costs one request. The value is an estimate. A failure is never
 * reused.
 */
const keptMsMax = 1000;
const keptMax = 10_000;

/** The result of a request. */
interface Kept {
  readonly atMs: number;
  readonly entries: Promise<readonly JsonObject[] | undefined>;
}

/**
 * Reads catalogs of other datacenters, and of Consul during a migration. It uses their HTTP API as any client
 * does, so all of their rules apply.
 */
export class RemoteCatalogs {
  readonly #kept = new Map<string, Kept>();
  readonly #monoMs: () => number;

  constructor(monoMs: () => number) {
    this.#monoMs = monoMs;
  }

  /** Resolves with undefined if there is no valid answer. */
  fetch(datacenter: string, path: string, ask: AskRemote): Promise<readonly JsonObject[] | undefined> {
    const key = `${datacenter} ${path}`;
    const existing = this.#kept.get(key);
    if (existing !== undefined && this.#monoMs() - existing.atMs <= keptMsMax) return existing.entries;
    if (this.#kept.size >= keptMax) this.#kept.clear();
    const entries = ask(path).then(
      (answer) => (answer?.status === 200 ? objectsOf(answer.body) : undefined),
      () => undefined,
    );
    this.#kept.set(key, { atMs: this.#monoMs(), entries });
    void entries.then((found) => {
      if (found === undefined && this.#kept.get(key)?.entries === entries) this.#kept.delete(key);
    });
    return entries;
  }
}

/**
 * What must be asked elsewhere, or read in many steps, for one question. Reading what is missing only notes the request. After
 * `fetchWanted` the question must be resolved again.
 */
export class QuestionReads {
  readonly #catalogs: RemoteCatalogs;
  readonly #here = new Map<string, unknown>();
  readonly #wanted = new Map<string, () => Promise<void>>();
  #failed = false;

  constructor(catalogs: RemoteCatalogs) {
    this.#catalogs = catalogs;
  }

  get wants(): boolean {
    return this.#wanted.size > 0;
  }

  /** Whether a request has failed. Missing entries then do not mean that they do not exist. */
  get failed(): boolean {
    return this.#failed;
  }

  async fetchWanted(): Promise<void> {
    const wanted = [...this.#wanted.values()];
    this.#wanted.clear();
    await Promise.all(wanted.map((each) => each()));
  }

  catalog(datacenter: string, ask: AskRemote): DnsCatalog {
    const read = (path: string): readonly JsonObject[] => this.#read(datacenter, path, ask) ?? [];
    return {
      instances: (service, onlyPassing) => usableEndpoints(read(instancesPath(service)), onlyPassing),
      node: (name) => {
        const [{ Node: found } = {}] = read(`/v1/catalog/node/${encodeURIComponent(name)}?stale`);
        // That endpoint also finds a node by a prefix of its id.
        if (found === undefined || !isJsonObject(found) || !isNamed(found, name)) return undefined;
        return decodeNode(new GoFields(found, 'Node'), 'Meta');
      },
      nodesBelow: (name) =>
        read('/v1/catalog/nodes?stale').flatMap(({ Node }) =>
          typeof Node === 'string' && isBelow(Node, name) ? Node : [],
        ),
      nodesAt: (ip) => nodesAt(read('/v1/catalog/nodes?stale'), ip),
      servicesAt: () => [],
    };
  }

  /** The catalog of a light agent's own datacenter. Its gateway does the searches: see `nameSearch`. */
  gatewayCatalog(datacenter: string, ask: AskRemote): DnsCatalog {
    const search = (query: Readonly<Record<string, string>>): readonly FoundName[] =>
      (this.#read(datacenter, `${agentsPath}names?${new URLSearchParams(query).toString()}`, ask) ??
        []) as readonly FoundName[];
    const catalog = this.catalog(datacenter, ask);
    return {
      ...catalog,
      // The gateway counts these reads. With the tag it can tell that `primary.db` is no longer found while `db` has instances.
      instances: (service, onlyPassing, tag) => {
        if (tag === undefined) return catalog.instances(service, onlyPassing);
        const path = `${instancesPath(service)}&tag=${encodeURIComponent(tag)}`;
        const tagged = usableEndpoints(this.#read(datacenter, path, ask) ?? [], onlyPassing);
        return tagged.length > 0 || this.wants || this.failed
          ? tagged
          : catalog.instances(service, onlyPassing);
      },
      distances: (service) => {
        const byNode = new Map(search({ service }).map(({ Node, Distance }) => [Node, Distance]));
        return (node) => byNode.get(node);
      },
      nodesBelow: (below) => search({ below }).map(({ Node }) => Node),
      nodesAt: (ip) =>
        search({ address: ipText(ip) }).flatMap(({ Node, Service }) => (Service === undefined ? Node : [])),
      servicesAt: (ip) =>
        search({ address: ipText(ip) }).flatMap(({ Node, Service }) =>
          Service === undefined ? [] : { node: Node, service: Service },
        ),
    };
  }

  /** The result of `work`, which runs once. If it takes time: undefined until `fetchWanted`. */
  result<T>(key: string, work: () => T | Promise<T>): T | undefined {
    if (this.#here.has(key) || this.#wanted.has(key)) return this.#here.get(key) as T;
    const result = work();
    if (result instanceof Promise) {
      this.#wanted.set(key, async () => void this.#here.set(key, await result));
      return undefined;
    }
    this.#here.set(key, result);
    return result;
  }

  #read(datacenter: string, path: string, ask: AskRemote): readonly JsonObject[] | undefined {
    return this.result(`${datacenter} ${path}`, async () => {
      const entries = await this.#catalogs.fetch(datacenter, path, ask);
      if (entries === undefined) this.#failed = true;
      return entries;
    });
  }
}

function objectsOf(body: string | Uint8Array): readonly JsonObject[] | undefined {
  const parsed = decodeJsonBody(typeof body === 'string' ? new TextEncoder().encode(body) : body);
  if (!parsed.ok) return undefined;
  const entries: readonly JsonValue[] = Array.isArray(parsed.value) ? parsed.value : [parsed.value];
  return entries.filter((each: JsonValue) => isJsonObject(each));
}

/** Entries are kept for a second, and decoding them costs most of an answer. */
const decoded = new WeakMap<JsonObject, ReturnType<typeof instanceOf>>();

function instancesPath(service: string): string {
  return `/v1/health/service/${encodeURIComponent(service)}?stale`;
}

/** The entries of `/v1/health/service/` that are valid, and healthy enough for answers. */
function usableEndpoints(entries: readonly JsonObject[], onlyPassing: boolean): readonly Endpoint[] {
  return entries.flatMap((entry) => {
    if (!decoded.has(entry)) decoded.set(entry, instanceOf(entry));
    const instance = decoded.get(entry);
    return instance !== undefined && isUsable(instance.checks, onlyPassing) ? [endpointOf(instance)] : [];
  });
}

function isNamed(node: JsonObject, name: string): boolean {
  const found = node['Node'];
  return typeof found === 'string' && found.toLowerCase() === name.toLowerCase();
}

function nodesAt(nodes: readonly JsonObject[], ip: IpBytes): readonly string[] {
  const wanted = ipText(ip);
  return nodes.flatMap(({ Node, Address }) => {
    const address = typeof Address === 'string' ? parseIp(Address) : undefined;
    return typeof Node === 'string' && address !== undefined && ipText(address) === wanted ? Node : [];
  });
}
