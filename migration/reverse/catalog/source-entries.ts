import { renderJson, type JsonObject } from '../../../compat/wire/go-json.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { readSourceNode } from '../../consul/read/read-node.ts';
import { unknownField, withoutEmptyNewFields, withoutField } from '../rules/older-source.ts';
import { isPassingTrouble } from '../rules/passing-trouble.ts';
import type { RemovedEntry, WantedNode } from '../rules/wanted-nodes.ts';
import { Refusals } from './refusals.ts';
import type { GatewayPort } from '../../ports/gateway-port.ts';
import type { Consul } from '../../consul/consul.ts';
import type { SourceAnswer, NoAnswer } from '../../consul/proxy/source-proxy.ts';

/**
 * The entries that the gateways register in Consul's catalog. Each is sent once, and again when it changes. All methods reject
 * when Consul cannot process writes at the moment.
 */
export class SourceEntries {
  readonly #gateway: GatewayPort;
  readonly #consul: Consul;
  /** What Consul has acknowledged, by the names of entries. '' stands for a removal. */
  readonly #acknowledged = new Map<string, string>();
  readonly refusals: Refusals;
  /** The names of the entries that this round was about. */
  #visited = new Set<string>();
  #sent = 0;

  constructor(gateway: GatewayPort, consul: Consul) {
    this.#gateway = gateway;
    this.#consul = consul;
    this.refusals = new Refusals(gateway.clock.monoMs);
  }

  get size(): number {
    return this.#acknowledged.size;
  }

  get sent(): number {
    return this.#sent;
  }

  /** Runs one round, in which `tellAll` sends every wanted entry. Entries that it does not mention are forgotten. */
  async round(tellAll: () => Promise<void>): Promise<void> {
    this.#visited = new Set();
    await tellAll();
    this.refusals.keepOnly(this.#visited);
  }

  /** Lets the next round tell everything again, whatever Consul has acknowledged. */
  verify(): void {
    this.#acknowledged.clear();
  }

  forget(): void {
    this.#acknowledged.clear();
    this.refusals.keepOnly(new Set());
  }

  /** Removes a node with everything on it, also if it was removed before. */
  async removeNode(node: string): Promise<void> {
    this.#acknowledged.delete(entryOf(node).name);
    await this.#remove(entryOf(node), { Node: node });
  }

  /** Returns whether Consul has taken all of it. */
  async registerNode({ name, node, services, checks, checkIndexes }: WantedNode): Promise<boolean> {
    const taken = [await this.#put(entryOf(name), node)];
    for (const [id, service] of services) {
      const Service = withoutEmptyNewFields(service);
      const unhealthy = [...checks.values()]
        .filter(({ ServiceID, Status }) => (ServiceID === id || !ServiceID) && Status !== 'passing')
        .map(withoutEmptyNewFields);
      taken.push(await this.#put(entryOf(name, 'service', id), { ...node, Service }, { checks: unhealthy }));
    }
    for (const [id, check] of checks) {
      const Check = withoutEmptyNewFields(check);
      const body = { ...node, SkipNodeUpdate: true, Check };
      taken.push(await this.#put(entryOf(name, 'check', id), body, { index: checkIndexes?.get(id) }));
    }
    return !taken.includes(false);
  }

  /** Makes a node at Consul equal to the wanted one. Returns whether it is. */
  async replaceNode(wanted: WantedNode): Promise<boolean> {
    const isRegistered = await this.registerNode(wanted);
    return (await this.removeExtras(wanted)) && isRegistered;
  }

  /** Removes what is on a gateway's node at Consul and not on the gateway. Returns whether all of that is gone. */
  async removeExtras({ name, services, checks }: WantedNode): Promise<boolean> {
    const ids = JSON.stringify([[...services.keys()], [...checks.keys()]]);
    const all = entryOf(name, 'ids').name;
    if (this.#acknowledged.get(all) === ids) return true;
    const found = await readSourceNode(this.#consul, name);
    if (found === undefined) throw new Error(`node ${name} cannot be read at Consul`);
    let isDone = true;
    const remove = async (entry: Entry, body: JsonObject): Promise<void> => {
      if (await this.#deregister(entry, body)) this.#acknowledged.delete(entry.name);
      else isDone = false;
    };
    for (const id of found.services.keys()) {
      if (!services.has(id)) await remove(entryOf(name, 'service', id), { Node: name, ServiceID: id });
    }
    for (const id of found.checks.keys()) {
      // Consul removed the checks of a service with the service.
      if (!checks.has(id)) await remove(entryOf(name, 'check', id), { Node: name, CheckID: id });
    }
    if (isDone) this.#acknowledged.set(all, ids);
    return isDone;
  }

  /** Removes an entry that is gone here, once until it is registered again. */
  async remove({ node, kind, id }: RemovedEntry): Promise<void> {
    if (this.#acknowledged.get(entryOf(node).name) === '') return;
    if (kind === Kind.node) {
      await this.#remove(entryOf(node), { Node: node });
    } else if (kind === Kind.service) {
      await this.#remove(entryOf(node, 'service', id), { Node: node, ServiceID: id });
    } else {
      await this.#remove(entryOf(node, 'check', id), { Node: node, CheckID: id });
    }
  }

  /**
   * `checks`: go into the same request, so that an unhealthy service is never shown as passing.
   * `index`: an equal body is sent again when this has changed.
   */
  async #put(
    entry: Entry,
    body: JsonObject,
    {
      checks = [],
      index = 0,
    }: { readonly checks?: readonly JsonObject[]; readonly index?: number | undefined } = {},
  ): Promise<boolean> {
    const text = renderJson(body);
    const version = `${index} ${text}`;
    if (this.#acknowledged.get(entry.name) === version) return true;
    const isTaken = await this.tell({ ...entry, text }, () =>
      this.#register(checks.length === 0 ? body : { ...body, Checks: checks }),
    );
    if (isTaken) this.#acknowledged.set(entry.name, version);
    return isTaken;
  }

  /** Registers an entry, without the fields that Consul is too old for. */
  async #register(body: JsonObject): Promise<SourceAnswer | NoAnswer> {
    const answer = await this.#consul.ask({
      method: 'PUT',
      path: '/v1/catalog/register',
      body: renderJson(body),
    });
    const field =
      answer.kind === 'answer' ? unknownField(answer.status, answer.body.toString('utf8')) : undefined;
    const fitting = field === undefined ? body : withoutField(body, field);
    return renderJson(fitting) === renderJson(body) ? answer : this.#register(fitting);
  }

  async #remove(entry: Entry, body: JsonObject): Promise<void> {
    const { name } = entry;
    if (this.#acknowledged.get(name) === '' || !(await this.#deregister(entry, body))) return;
    // Consul removes everything on a node with the node.
    for (const other of this.#acknowledged.keys())
      if (other.startsWith(`${name} `)) this.#acknowledged.delete(other);
    this.#acknowledged.set(name, '');
  }

  #deregister(entry: Entry, body: JsonObject): Promise<boolean> {
    const text = renderJson(body);
    return this.tell({ ...entry, text, isRemoval: true }, () =>
      this.#consul.ask({ method: 'PUT', path: '/v1/catalog/deregister', body: text }),
    );
  }

  /**
   * Sends one entry, and returns whether Consul has accepted it. A refused entry does not delay the others.
   * @throws Error when Consul cannot process writes at the moment
   */
  async tell(
    { name, what, text, isRemoval = false }: Entry & { readonly text: string; readonly isRemoval?: boolean },
    ask: () => Promise<SourceAnswer | NoAnswer>,
  ): Promise<boolean> {
    this.#visited.add(name);
    if (this.refusals.holdsBack(name, text)) return false;
    const answer = await ask();
    if (answer.kind === 'answer' && answer.status === 200) {
      this.#sent += 1;
      // Other entries may have been refused because this one was missing.
      if (this.refusals.delete(name)) this.refusals.tryAgain();
      return true;
    }
    const why = describeAnswer(answer);
    if (answer.kind !== 'answer' || isPassingTrouble(answer.status, answer.body.toString('utf8'))) {
      throw new Error(why);
    }
    if (this.refusals.add(name, { what, text, why, isRemoval })) {
      this.#gateway.log.warn({ what, why }, 'Consul refuses a registration');
    }
    return false;
  }
}

/** An entry of Consul's catalog. */
interface Entry {
  /** In lower case, since Consul compares names without case. Entries on a node begin with the node's name and a space. */
  readonly name: string;
  /** For people. */
  readonly what: string;
}

function entryOf(node: string, kind = '', id = ''): Entry {
  if (kind === '') return { name: node.toLowerCase(), what: `node ${node}` };
  return { name: `${node} ${kind} ${id}`.toLowerCase(), what: `${kind} ${id} on node ${node}` };
}

export function describeAnswer(answer: SourceAnswer | NoAnswer): string {
  if (answer.kind !== 'answer') return `Consul did not respond (${answer.why})`;
  const text = answer.body.toString('utf8').replaceAll(/\s+/g, ' ').trim();
  return `Consul responded ${answer.status} ${text.slice(0, 200)}`;
}
