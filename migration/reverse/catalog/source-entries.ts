import { hash } from 'node:crypto';
import { renderJson, type JsonObject } from '../../../compat/wire/go-json.ts';
import type { PartContext } from '../../ports/parts.ts';
import { hasLiveAgent, isLiveAndMarked, keptWrite, type KeptWrite } from '../rules/kept-node.ts';
import { unknownField, withoutEmptyNewFields, withoutField } from '../rules/older-source.ts';
import { isFleetReading, nodeCreation, nodeRemoval } from '../rules/own-name.ts';
import { isTransientError } from '../rules/transient-error.ts';
import { Refusals } from './refusals.ts';
import type { GatewayPort } from '../../ports/gateway-port.ts';
import type { Consul } from '../../consul/consul.ts';
import type { SourceAnswer, NoAnswer } from '../../consul/proxy/source-proxy.ts';
import { entryKey, type WantedNode } from '../rules/wanted-nodes.ts';
import type { CatalogKind } from '../../consul/rules/canonical.ts';
import { mirrorDigest } from '../../consul/rules/digest.ts';
import type { NodeReading } from '../../consul/read/consul-reader.ts';
import { stringOf } from '../../consul/read/decode.ts';
import { gatewayHealthCheck } from '../../consul/rules/gateway-nodes.ts';
import { isHeard, readOldAgents } from './returned-agents.ts';
import { isNodeNameMirrored, spellingsOf } from '../../consul/rules/key-rules.ts';

/** In place of a version: Consul lacks the entry. */
const lacking = '';
/** In place of an entry: the ids of all services and checks, where Consul is known to have no others. */
const allIds = 'ids';

/** One request to `/v1/catalog/register`. */
interface Registration {
  readonly kind: CatalogKind;
  readonly id: string;
  /** The entry as Consul shows it. */
  readonly content: JsonObject;
  readonly body: JsonObject;
  /** The entry is sent again when this changes. */
  readonly version: string;
}

/**
 * The entries that the gateways register in Consul's catalog. Each is sent once, and again when it changes. All methods reject
 * when Consul cannot process writes at the moment.
 */
export class SourceEntries {
  readonly #gateway: GatewayPort;
  readonly #consul: Consul;
  /** The versions that Consul is known to have: by node in lower case, and then by `entryKey`. */
  readonly #known = new Map<string, Map<string, string>>();
  readonly refusals: Refusals;
  /** The names of the entries that this round was about. */
  #visited = new Set<string>();
  #sent = 0;
  /** Read at most once in a round. */
  #oldAgents: ReturnType<typeof readOldAgents> | undefined;
  #lacksMembers = false;

  constructor({ gateway }: Pick<PartContext, 'gateway'>, consul: Consul) {
    this.#gateway = gateway;
    this.#consul = consul;
    this.refusals = new Refusals(gateway.clock.monoMs);
  }

  get size(): number {
    return [...this.#known.values()].reduce((sum, { size }) => sum + size, 0);
  }

  get sent(): number {
    return this.#sent;
  }

  /** Runs one round, in which `tellAll` tries every refused entry that is still wanted. Other refusals are forgotten. */
  async round(tellAll: () => Promise<void>): Promise<void> {
    this.#visited = new Set();
    this.#oldAgents = undefined;
    await tellAll();
    this.refusals.keepOnly(this.#visited);
  }

  forget(): void {
    this.#known.clear();
    this.#oldAgents = undefined;
    this.refusals.keepOnly(new Set());
  }

  forgetNode(node: string): void {
    this.#known.delete(node.toLowerCase());
  }

  /** Reads a node at Consul, so that exactly what differs is sent next. */
  async compare(wanted: WantedNode): Promise<void> {
    if (isReadAtEveryWrite(wanted)) return;
    const found = await this.#readIfShown(wanted.name);
    if (found === undefined) this.forgetNode(wanted.name);
    else this.#note(wanted, found);
  }

  #note(wanted: WantedNode, found: NodeReading): void {
    const there = entriesOf(found);
    const known = new Map<string, string>();
    for (const { kind, id, content, version } of registrationsOf(wanted)) {
      const key = entryKey(kind, id);
      const entry = there.get(key);
      if (entry === undefined) known.set(key, lacking);
      else if (mirrorDigest.catalog(kind, entry.raw) === mirrorDigest.catalog(kind, content))
        known.set(key, version);
      there.delete(key);
    }
    for (const { kind, id } of wanted.removed ?? [])
      if (!there.has(entryKey(kind, id))) known.set(entryKey(kind, id), lacking);
    if (there.size === 0) known.set(allIds, idsOf(wanted));
    this.#known.set(wanted.name.toLowerCase(), known);
  }

  /** Removes a node with everything on it. `isCompared`: only if Consul shows it. Returns whether it is gone. */
  async removeNode(node: string, isCompared = false): Promise<boolean> {
    this.forgetNode(node);
    if (isCompared && (await this.#readIfShown(node))?.node === null) return true;
    return this.#deregister(node, 'node', '');
  }

  /** Removes the node of a new host, unless Consul's agent has taken the name. */
  async removeOwnName(node: string): Promise<void> {
    this.forgetNode(node);
    const found = await this.#readIfShown(node);
    if (!found?.node || !isFleetReading(found)) return;
    const text = nodeRemoval(node, found.node.modifyIndex);
    await this.tell({ ...entryOf(node, 'node', ''), text, isRemoval: true }, () => this.#consul.txn(text));
  }

  /** For a kept host whose light agent has left. After an undo its node stays, and an old Consul agent may not remove the mark. */
  async unmark(node: string): Promise<void> {
    const found = await this.#readIfShown(node);
    if (found?.node && isLiveAndMarked(found))
      await this.#remove(stringOf(found.node.raw, 'Node'), 'check', gatewayHealthCheck);
  }

  /** Sends the entries of a node that have changed. Returns whether Consul has taken all of them. */
  registerNode(wanted: WantedNode): Promise<boolean> {
    return isReadAtEveryWrite(wanted) ? this.#readAndWrite(wanted, false) : this.#send(wanted);
  }

  async #send(wanted: WantedNode): Promise<boolean> {
    const { name, copies, removed = [] } = wanted;
    const known = this.#knownOf(name);
    const current = new Set([allIds]);
    let isDone = true;
    const send = async (key: string, version: string, request: () => Promise<boolean>): Promise<void> => {
      current.add(key);
      if (known.get(key) === version || (copies?.has(key) === true && known.get(key) !== lacking)) return;
      // If the response is lost, Consul may have either version.
      if (copies?.has(key) !== true) known.delete(key);
      if (await request()) known.set(key, version);
      else isDone = false;
    };
    for (const { kind, id, body, version } of registrationsOf(wanted))
      await send(entryKey(kind, id), version, () =>
        this.tell({ ...entryOf(name, kind, id), text: version }, () => this.#register(body)),
      );
    for (const { kind, id } of removed)
      await send(entryKey(kind, id), lacking, () => this.#deregister(name, kind, id));
    for (const key of known.keys()) if (!current.has(key)) known.delete(key);
    return isDone;
  }

  /** Makes a node at Consul equal to the wanted one. Returns whether it is. */
  async replaceNode(wanted: WantedNode): Promise<boolean> {
    if (isReadAtEveryWrite(wanted)) return this.#readAndWrite(wanted, true);
    const { name } = wanted;
    const known = this.#knownOf(name);
    if (known.get(allIds) !== idsOf(wanted)) known.delete(allIds);
    const isRegistered = await this.#send(wanted);
    if (known.has(allIds)) return isRegistered;
    const found = await this.#readIfShown(name);
    if (found === undefined) throw new Error(`node ${name} cannot be read at Consul`);
    const isDone = await this.#removeExtras(wanted, found);
    if (isDone) known.set(allIds, idsOf(wanted));
    return isDone && isRegistered;
  }

  async #removeExtras(wanted: WantedNode, found: NodeReading): Promise<boolean> {
    const extras = entriesOf(found);
    for (const { kind, id } of registrationsOf(wanted)) extras.delete(entryKey(kind, id));
    let isDone = true;
    for (const { kind, id } of extras.values())
      isDone = (await this.#deregister(wanted.name, kind, id)) && isDone;
    return isDone;
  }

  /** Reads the node of a host. If Consul's agent is back and may be unable to remove `grapevine-health`, that is done first. */
  async readUnmarking(node: string): Promise<NodeReading | undefined> {
    const found = await this.#readIfShown(node);
    // During a swap, Consul's agent runs beside the light agent.
    if (!found?.node || !isLiveAndMarked(found) || (await isHeard(this.#gateway, node))) return found;
    const agents = await (this.#oldAgents ??= readOldAgents(this.#consul));
    if (agents === undefined && !this.#lacksMembers)
      this.#gateway.log.warn(
        { node },
        "cannot read Consul's members, so a host on which an old Consul agent runs again may stay critical: allow GET /v1/agent/members",
      );
    this.#lacksMembers = agents === undefined;
    if (agents?.has(node.toLowerCase()) === true)
      await this.#remove(stringOf(found.node.raw, 'Node'), 'check', gatewayHealthCheck);
    return this.#readIfShown(node);
  }

  async #readAndWrite(host: WantedNode, removesExtras: boolean): Promise<boolean> {
    const name = `${host.name.toLowerCase()} kept`;
    const text = registrationsOf(host)
      .map(({ version }) => version)
      .join();
    this.#visited.add(name);
    // The other gateways are not asked at each change of a running host.
    const mayHaveAgent =
      host.kept !== undefined && !(host.kept.isAlive && this.#known.has(host.name.toLowerCase()));
    let found = await (mayHaveAgent ? this.readUnmarking(host.name) : this.#readIfShown(host.name));
    if (host.hasOwnName && found?.node === null) {
      const body = nodeCreation(host.name, stringOf(host.node, 'Address'));
      await this.tell({ ...entryOf(host.name, 'node', ''), text: body }, () => this.#consul.txn(body));
      found = await this.#readIfShown(host.name);
    }
    if (found === undefined) throw new Error(`node ${host.name} cannot be read at Consul`);
    const { wanted, problem: why } = await this.#allowedWrite(host, found);
    const what = `node ${host.name}`;
    if (why === undefined) this.refusals.delete(name);
    else if (
      !this.refusals.holdsBack(name, text) &&
      this.refusals.add(name, { what, text, why, isRemoval: false })
    )
      this.#gateway.log.warn({ what, why }, 'Consul does not show a host under its own name');
    if (host.hasOwnName && wanted === undefined) await this.#withdraw(host, found);
    if (wanted === undefined) return why === undefined;
    this.#note(wanted, found);
    const isSent = await this.#send(wanted);
    return (!removesExtras || (await this.#removeExtras(wanted, found))) && isSent && why === undefined;
  }

  /** A host stays passing for a while after its light agent has gone, so that alone does not allow replacing an agent's entries. */
  async #allowedWrite(host: WantedNode, found: NodeReading): Promise<KeptWrite> {
    const write = keptWrite(host, found);
    return write.wanted !== undefined && hasLiveAgent(found) && !(await isHeard(this.#gateway, host.name))
      ? { problem: "Consul's agent has the node, and no light agent of that name is attached" }
      : write;
  }

  /**
   * Takes a new host's entries off a node that has become another's, where they would stay passing. A Consul agent removes foreign
   * services itself, and may have one of the same id. It may lack the permission to remove the check on which sessions depend.
   */
  async #withdraw({ name, services }: WantedNode, found: NodeReading): Promise<void> {
    if (!found.checks.has(gatewayHealthCheck)) return;
    for (const [id, service] of found.checks.has('serfHealth') ? [] : services) {
      const existing = found.services.get(id);
      if (
        existing &&
        mirrorDigest.catalog('service', existing.raw) === mirrorDigest.catalog('service', service)
      )
        await this.#deregister(name, 'service', id);
    }
    await this.#deregister(name, 'check', gatewayHealthCheck);
  }

  #knownOf(node: string): Map<string, string> {
    const known = this.#known.get(node.toLowerCase()) ?? new Map<string, string>();
    this.#known.set(node.toLowerCase(), known);
    return known;
  }

  /** Undefined: no URL can name the node, or Consul does not show all of it. */
  async #readIfShown(node: string): Promise<NodeReading | undefined> {
    if (!isNodeNameMirrored(node)) return undefined;
    const found = await this.#consul.reader.node(node);
    return [found.servicesMeta, found.checksMeta].every(
      ({ knownLeader, filtered }) => knownLeader && !filtered,
    )
      ? found
      : undefined;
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

  /** A deleted entry is known only by its key. Where that has several spellings, Consul tells which one it has. */
  async #deregister(node: string, kind: CatalogKind, id: string): Promise<boolean> {
    const key = kind === 'node' ? node : id;
    const found = spellingsOf(key).length > 1 ? await this.#readIfShown(node) : undefined;
    if (!found?.node) return this.#remove(node, kind, id);
    const ids = [...(kind === 'service' ? found.services : found.checks).keys()];
    return this.#remove(
      stringOf(found.node.raw, 'Node'),
      kind,
      ids.find((each) => each.toLowerCase() === id) ?? id,
    );
  }

  #remove(node: string, kind: CatalogKind, id: string): Promise<boolean> {
    const text = renderJson({
      Node: node,
      ...(kind === 'service' && { ServiceID: id }),
      ...(kind === 'check' && { CheckID: id }),
    });
    return this.tell({ ...entryOf(node, kind, id), text, isRemoval: true }, () =>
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
    if (answer.kind !== 'answer' || isTransientError(answer.status, answer.body.toString('utf8'))) {
      throw new Error(why);
    }
    if (this.refusals.add(name, { what, text, why, isRemoval })) {
      this.#gateway.log.warn({ what, why }, 'Consul refuses a registration');
    }
    return false;
  }
}

/** Another host can take a name that has no prefix. */
function isReadAtEveryWrite({ kept, hasOwnName }: WantedNode): boolean {
  return kept !== undefined || hasOwnName === true;
}

/** An entry of Consul's catalog. */
interface Entry {
  /** In lower case, since Consul compares names without case. Entries on a node begin with the node's name and a space. */
  readonly name: string;
  /** For people. */
  readonly what: string;
}

function entryOf(node: string, kind: CatalogKind, id: string): Entry {
  if (kind === 'node') return { name: node.toLowerCase(), what: `node ${node}` };
  return { name: `${node} ${kind} ${id}`.toLowerCase(), what: `${kind} ${id} on node ${node}` };
}

/** The node first, then its services, then its checks. */
function registrationsOf({
  node,
  services,
  checks,
  checkIndexes,
  kept,
}: WantedNode): readonly Registration[] {
  const one = (kind: CatalogKind, id: string, content: JsonObject, body: JsonObject): Registration => {
    const index = kind === 'check' ? checkIndexes?.get(id) : undefined;
    return {
      kind,
      id,
      content,
      body,
      version: hash('sha1', `${index ?? 0} ${renderJson(content)}`, 'base64'),
    };
  };
  // Each request for a kept node has its ID, so Consul refuses it if another member has just taken the name. It has `serfHealth`
  // too: if the host has just left, the request creates the node again, and Consul's leader removes only nodes with that check.
  const member = kept && checks.get('serfHealth');
  const onNode = member
    ? { ...node, Checks: [withoutEmptyNewFields(member)] }
    : { ...node, SkipNodeUpdate: true };
  const all = [one('node', '', { ...node, Meta: node['NodeMeta'] ?? null }, member ? onNode : node)];
  for (const [id, service] of services) {
    // These go into the same request, so that an unhealthy service is never shown as passing.
    const Checks = [...checks.values()]
      .filter(
        (check) =>
          check === member ||
          ((check['ServiceID'] === id || !check['ServiceID']) && check['Status'] !== 'passing'),
      )
      .map(withoutEmptyNewFields);
    all.push(
      one('service', id, service, {
        ...onNode,
        Service: withoutEmptyNewFields(service),
        ...(Checks.length > 0 && { Checks }),
      }),
    );
  }
  for (const [id, check] of checks)
    all.push(one('check', id, check, { ...onNode, Check: withoutEmptyNewFields(check) }));
  return all;
}

/** By `entryKey`. */
function entriesOf({
  node,
  services,
  checks,
}: NodeReading): Map<string, { kind: CatalogKind; id: string; raw: JsonObject }> {
  const all = [
    ...(node === null ? [] : [{ kind: 'node', id: '', raw: node.raw } as const]),
    ...[...services].map(([id, { raw }]) => ({ kind: 'service', id, raw }) as const),
    ...[...checks].map(([id, { raw }]) => ({ kind: 'check', id, raw }) as const),
  ];
  return new Map(all.map((entry) => [entryKey(entry.kind, entry.id), entry]));
}

function idsOf({ services, checks }: WantedNode): string {
  return hash('sha1', JSON.stringify([[...services.keys()], [...checks.keys()]]), 'base64');
}

export function describeAnswer(answer: SourceAnswer | NoAnswer): string {
  if (answer.kind !== 'answer') return `Consul did not respond (${answer.why})`;
  const text = answer.body.toString('utf8').replaceAll(/\s+/g, ' ').trim();
  return `Consul responded ${answer.status} ${text.slice(0, 200)}`;
}
