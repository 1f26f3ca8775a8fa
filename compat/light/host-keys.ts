// Keeps hosts with another gossip key out of the listener for hosts, as Consul's gossip did.
//
// 1. A host may attach with a proof (key-proofs.ts) of one of Consul's keys or of the gateways' own, or with its secret.
// 2. A server follows Consul's keyring, and remembers it when Consul's data is deleted. A gateway without Consul's files asks the
//    others. `keyring remove` ends one of Consul's keys too.
// 3. An attached host gets proofs of the gateways' keys, and keeps them. So no rotation locks it out, and it never gets a key.
// 4. A host that was attached before this check existed may have deleted its key. Its node ID admits it, until a key is removed.

import * as z from 'zod/mini';
import { attachedHealth } from '../../src/state/catalog/attached-nodes.ts';
import { nodeValue } from '../../src/state/catalog/catalog.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { Store } from '../../src/state/store.ts';
import type { KeyringAnswer } from '../fleet/fleet-port.ts';
import { isSecretOf, secretDigest } from './host-secret.ts';
import { hostKeyOf, keyProof, type ConsulKeys } from './key-proofs.ts';
import type { AttachRequest } from './protocol.ts';

export interface HostKeysOptions {
  readonly store: Store;
  /** Undefined: this is no swapped server. */
  readonly ofConsul: () => ConsulKeys | undefined;
  /** The gateways' own keyring. */
  readonly gossipKeys: () => readonly string[];
  /** Whether hosts need a certificate or a token anyway. */
  readonly isGuarded: () => boolean;
}

/** What a gateway adds when it lists its keyring. */
interface Offer {
  /** From Consul's files on its machine. */
  readonly hostKeys?: readonly string[] | undefined;
  /** What it remembers or was told. That may be from before a rotation, so only a gateway that knows no keys takes it. */
  readonly keptHostKeys?: readonly string[] | undefined;
}

const storedForm = z.object({
  /** See `hostKeyOf`. If omitted: hosts need no proof. */
  keys: z.optional(z.array(z.string())),
  /** Consul's keyring and `encrypt`, as they were read last. Only a change of them counts, so that a removed key stays removed. */
  ring: z.optional(z.string()),
  encrypt: z.optional(z.string()),
});
type Stored = z.infer<typeof storedForm>;

const [keysName, earlierHostsName] = ['host-keys', 'hosts-before-keys'];

const refusal =
  'this host does not have the gossip key of this datacenter: check that retry_join and grapevine.gateways name the right ' +
  "servers, and set encrypt to Consul's present key";

export class HostKeys {
  readonly #options: HostKeysOptions;
  #stored: Stored;
  /** Rule 4. */
  readonly #earlierIds: Set<string>;
  #hasOwnSource = false;

  constructor(options: HostKeysOptions) {
    const { store } = options;
    this.#options = options;
    this.#stored = storedForm.parse(JSON.parse(store.getMeta(keysName) ?? '{}'));
    if (store.getMeta(earlierHostsName) === undefined) {
      const hosts = [...store.live(Kind.node)]
        .map(nodeValue)
        .filter(({ node }) => attachedHealth(store, node));
      this.#write(earlierHostsName, hosts.map(({ id }) => id).join(' '));
    }
    this.#earlierIds = new Set(store.getMeta(earlierHostsName)?.split(' ').filter(Boolean));
    this.#readConsul();
  }

  /** Why a host may not attach. */
  problem({ state: { node }, keyProofs = [], secret }: AttachRequest): string | undefined {
    const { store, gossipKeys } = this.#options;
    this.#readConsul();
    if (!this.#isRequired || isSecretOf(store, node.node, secret) || this.#earlierIds.has(node.id))
      return undefined;
    // Digests are compared, so that the time tells nothing of a proof.
    const given = new Set(keyProofs.map(secretDigest));
    const keys = [...(this.#stored.keys ?? []), ...gossipKeys().map(hostKeyOf)];
    return keys.some((key) => given.has(secretDigest(keyProof(key, node.node)))) ? undefined : refusal;
  }

  /** Changes whenever `proofsFor` does. */
  get version(): string {
    return this.#isRequired ? this.#options.gossipKeys().join() : '';
  }

  /** Rule 3. */
  proofsFor(node: string): readonly string[] | undefined {
    if (!this.#isRequired) return undefined;
    return this.#options.gossipKeys().map((key) => keyProof(hostKeyOf(key), node));
  }

  /** Rule 2, for gateways that ask. */
  offered(): Offer {
    this.#readConsul();
    const { keys } = this.#stored;
    if (keys === undefined) return {};
    return this.#hasOwnSource ? { hostKeys: keys } : { keptHostKeys: keys };
  }

  /** Rule 2, for a gateway without Consul's keys. To be called regularly. */
  async follow(
    listKeyrings: () =>
      | Promise<readonly { readonly answers: readonly (KeyringAnswer & Offer)[] }[]>
      | undefined,
  ): Promise<void> {
    this.#readConsul();
    if (this.#hasOwnSource) return;
    const answers = ((await listKeyrings()) ?? []).flatMap((report) => report.answers);
    const all = (name: keyof Offer): (readonly string[])[] =>
      answers.map((answer) => answer[name]).filter((keys) => keys !== undefined);
    const hasNoKeys = this.#stored.keys === undefined && all('hostKeys').length === 0;
    const offers = all(hasNoKeys ? 'keptHostKeys' : 'hostKeys');
    if (offers.length > 0) this.#keep({ ...this.#stored, keys: [...new Set(offers.flat())].toSorted() });
  }

  /** To be called for `keyring remove`. */
  remove(gossipKey: string): void {
    this.#readConsul();
    this.#keep({ ...this.#stored, keys: this.#stored.keys?.filter((key) => key !== hostKeyOf(gossipKey)) });
    this.#earlierIds.clear();
    this.#write(earlierHostsName, '');
  }

  get #isRequired(): boolean {
    return this.#stored.keys !== undefined && !this.#options.isGuarded();
  }

  #readConsul(): void {
    const read = this.#options.ofConsul();
    this.#hasOwnSource = (read?.ring ?? read?.encrypt) !== undefined;
    if (read === undefined || !this.#hasOwnSource) return;
    if (!read.isRequired) return this.#keep({});
    const ring = read.ring?.map(hostKeyOf);
    const encrypt = read.encrypt && hostKeyOf(read.encrypt);
    let { keys } = this.#stored;
    if (ring !== undefined && ring.join() !== this.#stored.ring) keys = ring;
    // At its start Consul prefers its keyring to `encrypt`, which may be from before a rotation.
    else if (encrypt !== undefined && encrypt !== this.#stored.encrypt)
      keys = [...new Set([...(keys ?? []), encrypt])];
    return this.#keep({ keys, ring: ring?.join() ?? this.#stored.ring, encrypt });
  }

  #keep(stored: Stored): void {
    if (JSON.stringify(stored) !== JSON.stringify(this.#stored))
      this.#write(keysName, JSON.stringify(stored));
    this.#stored = stored;
  }

  #write(name: string, text: string): void {
    const { store } = this.#options;
    store.transact(() => store.setMeta(name, text));
  }
}
