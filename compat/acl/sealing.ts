import { shuffled } from '../../src/kernel/shuffle.ts';
import type { AclCommand, AclSeal } from '../../src/state/acl/commands.ts';
import { seal, sealedBy, sealingKeys, type SealingKey, isDigestOnly } from '../../src/state/acl/secrets.ts';
import { anonymousSecret, getAcl, listAcl, type AclAuthMethod } from '../../src/state/acl/values.ts';
import type { Command, CommandOutcome } from '../../src/state/command.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { Refusal } from '../../src/state/refusal.ts';
import type { ReadView } from '../../src/state/store.ts';
import { topic } from '../../src/state/topics.ts';
import type { GroupView } from '../fleet/fleet-port.ts';
import type { GossipFleet } from '../fleet/gossip-fleet.ts';
import { rootGroup } from '../fleet/root-zone.ts';
import { allReadSealed, otherServers } from './servers.ts';

export interface SealingOptions {
  readonly view: ReadView;
  readonly fleet: Pick<GossipFleet, 'members' | 'self' | 'call' | 'zones' | 'groups'>;
  readonly propose: (command: Command) => Promise<CommandOutcome>;
  readonly randomBytes: (count: number) => Uint8Array;
  readonly random: () => number;
}

type Secret = AclSeal['secrets'][number];

const withSecrets: ReadonlySet<AclCommand['kind']> = new Set([
  'acl-bootstrap',
  'acl-token-put',
  'acl-auth-method-put',
  'acl-take-over',
]);

const keyBytes = 32;
/** How many servers are asked for a key at one attempt, and how long each may take. The values are estimates. */
const serversMax = 4;
const answerMsMax = 2000;
/** Plain secrets that one command seals. */
const secretsMax = 1000;

/** Before the id of a key: the caller does not ask for the key, but asks the other server to fetch it. */
const fetchRequest = 'fetch ';

const tokenTopic = topic.aclToken('');

/**
 * A server's work on secrets: it seals those that it writes, and fetches the keys of those that others wrote. Servers need not
 * agree on one key: a server that has none makes one, and each sealed secret names its key.
 */
export class Sealing {
  readonly #options: SealingOptions;
  /** Ids of keys that registers name and this server lacks. */
  readonly #missing = new Set<string>();
  /** Ids of keys that are stored widely enough for logins. */
  readonly #shared = new Set<string>();
  #hasPlain = false;
  #fetching: Promise<void> | undefined;
  #firstKey: Promise<SealingKey> | undefined;

  constructor(options: SealingOptions) {
    this.#options = options;
    this.#note(this.#secrets());
  }

  /** Resolves after the attempt to fetch keys that is under way; undefined: there is none. */
  get fetching(): Promise<void> | undefined {
    return this.#fetching;
  }

  /** Seals the secrets of a command, and proposes it. */
  async propose(command: AclCommand): Promise<CommandOutcome> {
    const { fleet, propose } = this.#options;
    if (!withSecrets.has(command.kind) || !allReadSealed(fleet)) return propose(command);
    const key = await this.#key();
    const isLogin = command.kind === 'acl-token-put' && command.isNew && command.token.authMethod !== '';
    const refusal = await (isLogin ? this.#shareForLogin(key) : this.#share(key, rootGroup(fleet)));
    return refusal ?? propose(this.sealed(command, key));
  }

  /** The command with its secrets sealed. */
  sealed(command: AclCommand, key: SealingKey): AclCommand {
    const token = <T extends { readonly secretId: string }>(each: T): T =>
      isSecret(each.secretId) ? { ...each, secretId: seal(key, each.secretId) } : each;
    const method = (each: AclAuthMethod): AclAuthMethod =>
      hasSecret(each) ? { ...each, config: seal(key, each.config) } : each;
    switch (command.kind) {
      case 'acl-bootstrap':
        return token(command);
      case 'acl-token-put':
        return { ...command, token: token(command.token) };
      case 'acl-auth-method-put':
        return { ...command, method: method(command.method) };
      case 'acl-take-over':
        return { ...command, tokens: command.tokens.map(token), methods: command.methods.map(method) };
      default:
        return command;
    }
  }

  /** To be called with the topics of every commit. */
  touch(touched: ReadonlySet<string>): void {
    if (!touched.has(topic.acl)) return;
    const before = this.#missing.size;
    const tokens = [...touched].filter((name) => name.startsWith(tokenTopic));
    this.#note(this.#secrets(tokens.map((name) => name.slice(tokenTopic.length))));
    if (this.#missing.size > before) this.#fetch();
  }

  /** To be called regularly: asks again for missing keys, and seals what an earlier version or a snapshot left as plain text. */
  async repair(): Promise<void> {
    const { fleet, propose } = this.#options;
    if (this.#missing.size > 0) this.#fetch();
    if (!this.#hasPlain || !allReadSealed(fleet)) return;
    const plain = this.#secrets().filter(({ text }) => sealedBy(text) === undefined);
    this.#hasPlain = plain.length > 0;
    if (!this.#hasPlain) return;
    const key = await this.#key();
    if ((await this.#share(key, rootGroup(fleet))) !== undefined) return;
    const secrets = plain.slice(0, secretsMax).map((each) => ({ ...each, text: seal(key, each.text) }));
    await propose({ kind: 'acl-seal', secrets });
  }

  /** Responds to the call of another server for a key. @throws where the caller is no server, or this gateway lacks the key */
  async keyFor(body: Uint8Array, from: string): Promise<Uint8Array> {
    const { view, fleet } = this.#options;
    if (!otherServers(fleet).some(({ facts }) => facts.id === from)) throw new Error('only servers get keys');
    const text = Buffer.from(body).toString('utf8');
    if (text.startsWith(fetchRequest)) {
      const id = text.slice(fetchRequest.length);
      if (this.#has(id) || (await this.#fetchFrom(from, id))) return new Uint8Array();
      throw new Error('this server could not fetch the key');
    }
    const key = view.get(Kind.sealingKey, text)?.value;
    if (!key) throw new Error('this server lacks the key');
    return key;
  }

  /** The token of a login is this server's own, so its own group keeps the key. The root zone's group stands in for that. */
  async #shareForLogin(key: SealingKey): Promise<Refusal | undefined> {
    const { fleet } = this.#options;
    if (this.#shared.has(key.id)) return undefined;
    const self = fleet.self('lan').facts.id;
    const own = fleet.groups.list().find(({ seats }) => seats.some(({ nodeId }) => nodeId === self));
    if (own === undefined) return undefined;
    const root = rootGroup(fleet);
    const refusal = await this.#share(key, own);
    if (refusal === undefined) this.#shared.add(key.id);
    return refusal === undefined || root?.id === own.id ? refusal : this.#share(key, root);
  }

  /**
   * Resolves with undefined once a majority of the group has stored the key, or with a refusal. The group keeps a
   * secret through the loss of a server, so the key must not be lost with its maker.
   */
  #share({ id }: SealingKey, group: GroupView | undefined): Promise<Refusal | undefined> | undefined {
    const { fleet } = this.#options;
    if (group === undefined) return undefined;
    const [self, request] = [fleet.self('lan').facts.id, Buffer.from(fetchRequest + id)];
    const reason = 'no majority of its servers has stored the key that seals secrets';
    let needed = Math.floor(group.seats.length / 2) + 1;
    return new Promise((resolve) => {
      const asked = group.seats.map(async ({ nodeId }) => {
        const hasKey =
          nodeId === self || (await fleet.call(nodeId, 'sealing-key', request, 2 * answerMsMax)).ok;
        if (hasKey && --needed === 0) resolve(undefined);
      });
      void Promise.all(asked).then(() =>
        resolve({ kind: 'not-owned', zone: '', owner: `group ${group.name}`, reason }),
      );
    });
  }

  /** The stored secrets of all auth methods, and of these tokens (all). */
  #secrets(accessorIds?: readonly string[]): readonly Secret[] {
    const { view } = this.#options;
    const tokens = accessorIds?.flatMap((id) => getAcl(view, 'token', id) ?? []) ?? listAcl(view, 'token');
    return [
      ...tokens
        .filter(({ value }) => isSecret(value.secretId))
        .map(({ value }): Secret => ({ table: 'token', id: value.accessorId, text: value.secretId })),
      ...listAcl(view, 'auth-method')
        .filter(({ value }) => hasSecret(value))
        .map(({ value }): Secret => ({ table: 'auth-method', id: value.name, text: value.config })),
    ];
  }

  #note(secrets: readonly Secret[]): void {
    for (const id of new Set(secrets.map(({ text }) => sealedBy(text)))) {
      if (id === undefined) this.#hasPlain = true;
      else if (!this.#has(id)) this.#missing.add(id);
    }
  }

  #has(id: string): boolean {
    return this.#options.view.get(Kind.sealingKey, id) !== undefined;
  }

  #fetch(): void {
    this.#fetching ??= this.#fetchMissing().finally(() => (this.#fetching = undefined));
  }

  async #fetchMissing(): Promise<void> {
    const { fleet, random } = this.#options;
    for (const id of this.#missing) {
      const servers = shuffled(otherServers(fleet), random).map(({ facts }) => facts.id);
      const makerFirst = servers.toSorted((a, b) => Number(id.startsWith(b)) - Number(id.startsWith(a)));
      for (const server of makerFirst.slice(0, serversMax)) {
        if (await this.#fetchFrom(server, id)) break;
      }
    }
  }

  async #fetchFrom(server: string, id: string): Promise<boolean> {
    const answer = await this.#options.fleet.call(server, 'sealing-key', Buffer.from(id), answerMsMax);
    if (!answer.ok || answer.body.length !== keyBytes) return false;
    await this.#keep({ id, bytes: answer.body });
    this.#missing.delete(id);
    return true;
  }

  /** Any key will do. The id of a new one begins with this server's, which tells others whom to ask first. */
  #key(): SealingKey | Promise<SealingKey> {
    const { view, fleet, randomBytes } = this.#options;
    return (
      sealingKeys(view)[0] ??
      (this.#firstKey ??= this.#keep({
        id: `${fleet.self('lan').facts.id}.${Buffer.from(randomBytes(6)).toString('hex')}`,
        bytes: randomBytes(keyBytes),
      }))
    );
  }

  async #keep(key: SealingKey): Promise<SealingKey> {
    const puts = [{ kind: Kind.sealingKey, key: key.id, value: key.bytes }];
    await this.#options.propose({ kind: 'local', puts, deletes: [], catalog: [] });
    return key;
  }
}

/** An update leaves the secret out, and that of the anonymous token is known to all. A copied token has only a digest. */
function isSecret(secretId: string): boolean {
  return secretId !== '' && secretId !== anonymousSecret && !isDigestOnly(secretId);
}

/** The configuration for Kubernetes has a service account's token. That for JWTs has public keys only. */
function hasSecret({ type }: AclAuthMethod): boolean {
  return type !== 'jwt';
}
