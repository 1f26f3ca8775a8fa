import { keySeparator } from '../../src/state/catalog/key.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { LocalCommand } from '../../src/state/local-registers.ts';
import { encodeValue } from '../../src/state/values.ts';

export type RegisterPut = LocalCommand['puts'][number];
export type RegisterDelete = LocalCommand['deletes'][number];

// Tokens have registers of their own, so that no secret is among the fields of a service, which the catalog publishes.

/** The key of the token, given the register of its service or check. */
export function tokenKey({ kind, key }: RegisterDelete): string {
  return `${kind === Kind.agentService ? 'service' : 'check'}/${key}`;
}

function withToken(put: RegisterPut, token: string): readonly RegisterPut[] {
  return [put, { kind: Kind.registrationToken, key: tokenKey(put), value: encodeValue({ secret: token }) }];
}

function andToken(register: RegisterDelete): readonly RegisterDelete[] {
  return [register, { kind: Kind.registrationToken, key: tokenKey(register) }];
}

/**
 * The registers of the agent's services, or of its checks. The key is the id in lower case, as in the catalog. While another
 * spelling of the id has that key, the exact id is added to it.
 */
export class AgentRegisters {
  readonly #kind: typeof Kind.agentService | typeof Kind.agentCheck;
  readonly #keysById = new Map<string, string>();
  readonly #keys = new Set<string>();

  constructor(kind: typeof Kind.agentService | typeof Kind.agentCheck) {
    this.#kind = kind;
  }

  /** To be called for each register that is loaded. */
  found(id: string, key: string): void {
    this.#keysById.set(id, key);
    this.#keys.add(key);
  }

  puts(id: string, value: Uint8Array, token: string): readonly RegisterPut[] {
    const lower = id.toLowerCase();
    const key = this.#keysById.get(id) ?? (this.#keys.has(lower) ? lower + keySeparator + id : lower);
    this.found(id, key);
    return withToken({ kind: this.#kind, key, value }, token);
  }

  readonly deletes = (id: string): readonly RegisterDelete[] => {
    const key = this.#keysById.get(id);
    if (key === undefined) return [];
    this.#keysById.delete(id);
    this.#keys.delete(key);
    return andToken({ kind: this.#kind, key });
  };
}
