import { readAgentSettings } from './agent-settings.ts';
import { anonymousSecret, keysToAsk, keyVerdicts, mayList, unnamed } from './ask-servers.ts';
import type { Consul } from '../consul/consul.ts';

/** How long a finding counts. The setting changes only when the servers are restarted. */
const keptMs = 30_000;

/**
 * Whether Consul's servers have `enable_key_list_policy`. The setting is visible only to a token that lacks `list` for some
 * prefix, such as the anonymous token under default deny. Otherwise each token is tried. A token that cannot reveal the setting
 * is not affected by it.
 */
export class KeyListPolicy {
  readonly #consul: Pick<Consul, 'ask'>;
  readonly #keysOf: (secret: string) => Promise<ReadonlySet<string>>;
  /** The promise has undefined until a token has shown the setting. */
  #known: { readonly isOn: Promise<boolean | undefined>; readonly untilMs: number } | undefined;

  /** `keysOf`: the names in the key rules of a token. */
  constructor(consul: Pick<Consul, 'ask'>, keysOf: (secret: string) => Promise<ReadonlySet<string>>) {
    this.#consul = consul;
    this.#keysOf = keysOf;
  }

  async appliesTo(secret: string): Promise<boolean> {
    if (this.#known === undefined || this.#known.untilMs <= performance.now()) {
      const isOn = this.#ofCluster();
      this.#known = { isOn, untilMs: performance.now() + keptMs };
      isOn.catch(() => (this.#known = undefined));
    }
    const known = await this.#known.isOn;
    if (known !== undefined) return known;
    const shown = await this.#shownBy(secret, keysToAsk(await this.#keysOf(secret)));
    if (shown !== undefined)
      this.#known = { isOn: Promise.resolve(shown), untilMs: performance.now() + keptMs };
    return shown ?? false;
  }

  async #ofCluster(): Promise<boolean | undefined> {
    const shown = await this.#shownBy(anonymousSecret, [unnamed]);
    if (shown !== undefined) return shown;
    const agent = await readAgentSettings(this.#consul);
    return agent.isServer ? agent.keyListPolicy : undefined;
  }

  /** Undefined: the token may list all these prefixes either way. */
  async #shownBy(secret: string, prefixes: readonly string[]): Promise<boolean | undefined> {
    const may = (access: 'read' | 'write'): Promise<readonly boolean[]> =>
      keyVerdicts(
        this.#consul,
        secret,
        prefixes.map((name) => ({ name, access })),
      );
    const unreadable = prefixes[(await may('read')).indexOf(false)];
    if (unreadable !== undefined) return !(await mayList(this.#consul, secret, unreadable));
    // `write` includes `list`. Without `write`, a rule may say `read` or `list`, and only a refused list tells which.
    const writable = await may('write');
    for (const prefix of prefixes.filter((_, i) => writable[i] === false)) {
      if (!(await mayList(this.#consul, secret, prefix))) return true;
    }
    return undefined;
  }
}
