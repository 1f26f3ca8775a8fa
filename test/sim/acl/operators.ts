import type { Method } from '../../../compat/wire/http.ts';
import { anonymousTokenId } from '../../../src/state/acl/values.ts';
import type { EventQueue } from '../lib/event-queue.ts';
import type { Rng } from '../lib/rng.ts';
import { keys, type Content, type Entry, type Write } from './model.ts';
import type { AclProcess } from './process.ts';

/** They make, change and delete random policies, roles and tokens, and note what they were answered. */
export class Operators {
  readonly entries: Entry[] = [
    {
      table: 'token',
      id: anonymousTokenId,
      secret: '',
      isLogin: false,
      writes: [{ content: { rules: [], links: [] }, gateway: '', sentMs: 0, doneMs: 0 }],
    },
  ];
  /** The secrets of all first tokens that were handed out. */
  readonly bootstraps: string[] = [];
  readonly #queue: EventQueue;
  readonly #rng: Rng;
  readonly #onToken: (token: Entry) => void;
  #loggedOut: Entry | undefined;

  /** `onToken` is called when a write of a token is acknowledged. */
  constructor(queue: EventQueue, rng: Rng, onToken: (token: Entry) => void) {
    this.#queue = queue;
    this.#rng = rng;
    this.#onToken = onToken;
  }

  get tokens(): readonly Entry[] {
    return this.entries.filter(({ table }) => table === 'token');
  }

  async bootstrap(at: AclProcess): Promise<void> {
    const made = await this.ask(at, 'PUT', '/v1/acl/bootstrap');
    if (made?.SecretID === undefined) return;
    this.bootstraps.push(made.SecretID);
    const method = { name: 'idp', type: 'jwt', displayName: '', description: '', maxTokenTtlNs: 0 };
    await at.acl.port.propose({
      kind: 'acl-auth-method-put',
      method: { ...method, tokenLocality: '', config: '{}' },
    });
  }

  /** One random piece of work. */
  act(at: AclProcess): Promise<unknown> {
    const rng = this.#rng;
    const entry = rng.pick(rng.chance(0.2) ? this.entries.slice(0, 1) : this.entries.slice(-12));
    const ownLogin = this.tokens.findLast(
      ({ isLogin, writes }) => isLogin && writes[0]?.gateway === nameOf(at),
    );
    // Somebody changes a token while its logout is on the way.
    const ended = this.#loggedOut;
    this.#loggedOut = undefined;
    if (ended !== undefined) return this.#change(at, ended, this.#content('token'));
    return rng.weighted<() => Promise<unknown>>([
      [3, async () => this.#create(at, 'token', await this.#create(at, 'policy'))],
      [1, () => this.#create(at, 'role')],
      [2, () => this.#logIn(at)],
      [7, () => this.#change(at, entry, this.#content(entry.table))],
      [entry.id === anonymousTokenId ? 0 : 2, () => this.#change(at, entry, null)],
      [ownLogin === undefined ? 0 : 2, () => this.#change(at, (this.#loggedOut = ownLogin ?? entry), null)],
    ])();
  }

  /** With all permissions; undefined: it was not answered 200. */
  async ask(
    at: AclProcess,
    method: Method,
    url: string,
    body?: object,
  ): Promise<{ ID?: string; AccessorID?: string; SecretID?: string } | undefined> {
    const { status, text } = await at.answer(await at.callerOf(this.bootstraps[0] ?? ''), method, url, body);
    return status === 200 ? (JSON.parse(text) as object) : undefined;
  }

  async #create(at: AclProcess, table: Entry['table'], policy?: Entry): Promise<Entry | undefined> {
    const content = this.#content(table, policy);
    const write = this.#write(at, content);
    const made = await this.ask(at, 'PUT', `/v1/acl/${table}`, this.#body(table, content));
    return (
      made &&
      this.#add(
        { table, id: made.AccessorID ?? made.ID ?? '', secret: made.SecretID ?? '', isLogin: false },
        write,
      )
    );
  }

  /** What a login writes once its auth method has vouched for the client. */
  async #logIn(at: AclProcess): Promise<void> {
    const content = this.#content('role');
    const write = this.#write(at, content);
    const [id, secret] = [at.context.newId(), at.context.newId()];
    const { kind } = await at.acl.port.propose({
      kind: 'acl-token-put',
      isNew: true,
      token: {
        accessorId: id,
        secretId: secret,
        description: '',
        local: false,
        authMethod: 'idp',
        roles: [],
        serviceIdentities: [],
        nodeIdentities: [],
        templatedPolicies: [],
        createTime: '',
        expirationTime: '',
        expiresMs: 0,
        legacyType: '',
        legacyRules: '',
        policies: content.links.map((link) => ({ id: link.id, name: '' })),
      },
    });
    if (kind === 'catalog') this.#add({ table: 'token', id, secret, isLogin: true }, write);
  }

  async #change(at: AclProcess, entry: Entry, content: Content | null): Promise<void> {
    const write = this.#write(at, content);
    entry.writes.push(write);
    const url = `/v1/acl/${entry.table}/${entry.id}`;
    const answer = await (content === null
      ? this.ask(at, 'DELETE', url)
      : this.ask(at, 'PUT', url, this.#body(entry.table, content)));
    if (answer !== undefined) this.#done(entry, write);
  }

  #write(at: AclProcess, content: Content | null): Write {
    return { content, gateway: nameOf(at), sentMs: this.#queue.nowMs, doneMs: Infinity };
  }

  #add(made: Omit<Entry, 'writes'>, write: Write): Entry {
    const entry = { ...made, writes: [write] };
    this.entries.push(entry);
    this.#done(entry, write);
    return entry;
  }

  #done(entry: Entry, write: Write): void {
    write.doneMs = this.#queue.nowMs;
    if (entry.table === 'token') this.#onToken(entry);
  }

  #content(table: Entry['table'], policy?: Entry): Content {
    const rng = this.#rng;
    if (table === 'policy') {
      const rules = Array.from({ length: rng.between(1, 4) }, () => ({
        label: rng.pick(['', ...keys]),
        isPrefix: rng.chance(0.6),
        level: rng.pick(['deny', 'read', 'write'] as const),
      }));
      return { rules, links: [] };
    }
    const one = (of: Entry['table']): readonly Entry[] =>
      rng
        .shuffled(
          this.entries
            .filter((each) => each.table === of && each.writes.every(({ content }) => content))
            .slice(-4),
        )
        .slice(0, 1);
    const roles = table === 'token' && rng.chance(0.4) ? one('role') : [];
    return { rules: [], links: [...one('policy'), ...(policy === undefined ? [] : [policy]), ...roles] };
  }

  #body(table: Entry['table'], { rules, links }: Content): object {
    const Name = this.#rng.hex(12);
    const ids = (of: Entry['table']): object =>
      links.filter((each) => each.table === of).map(({ id }) => ({ ID: id }));
    if (table === 'token') return { Policies: ids('policy'), Roles: ids('role') };
    if (table === 'role') return { Name, Policies: ids('policy') };
    const lines = rules.map(
      ({ label, isPrefix, level }) => `key${isPrefix ? '_prefix' : ''} "${label}" { policy = "${level}" }`,
    );
    return { Name, Rules: lines.join('\n') };
  }
}

export function nameOf(process: AclProcess): string {
  return process.options.life.gateway.name;
}
