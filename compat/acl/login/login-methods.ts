import { err, type Result } from '../../../src/kernel/result.ts';
import type { AclAuthMethod } from '../../../src/state/acl/values.ts';
import type { JsonObject } from '../../wire/go-json.ts';
import { bind, ruleProblem, tokenName } from './binding.ts';
import type { AskJson, LoginMethod } from './identity.ts';
import { openJwt } from './jwt.ts';
import { openKubernetes } from './kubernetes.ts';

/** Opened methods that are kept, for the keys that they have read; beyond that all are opened again. */
const methodsMax = 100;

/** The auth methods that clients log in with. */
export class LoginMethods {
  readonly #ask: AskJson;
  readonly #fleetMs: () => number;
  readonly #unseal: (stored: string) => string | undefined;
  readonly #open = new Map<string, Result<LoginMethod, string>>();

  constructor(ask: AskJson, fleetMs: () => number, unseal: (stored: string) => string | undefined) {
    this.#unseal = unseal;
    this.#ask = ask;
    this.#fleetMs = fleetMs;
  }

  readonly ruleProblem = ruleProblem;
  readonly bind = bind;
  readonly tokenName = tokenName;

  /** The error says what is wrong with the method's configuration. */
  open({ type, config }: Pick<AclAuthMethod, 'type' | 'config'>): Result<LoginMethod, string> {
    const key = `${type} ${config}`;
    const existing = this.#open.get(key);
    if (existing !== undefined) return existing;
    const plain = this.#unseal(config);
    if (plain === undefined)
      return err('no server that answers has the key to the Config of this auth method: update the method');
    const opened = this.#opened(type, JSON.parse(plain) as JsonObject);
    if (this.#open.size >= methodsMax) this.#open.clear();
    this.#open.set(key, opened);
    return opened;
  }

  #opened(type: string, config: JsonObject): Result<LoginMethod, string> {
    if (type === 'jwt') return openJwt(config, this.#ask, this.#fleetMs);
    if (type === 'kubernetes') return openKubernetes(config, this.#ask);
    return err('Type should be one of: [jwt kubernetes]');
  }
}
