import { existsSync, readFileSync } from 'node:fs';

/** Consul speaks HTTP/2 on its HTTPS port, where Go's server takes this many requests on one connection. */
const streamsPerConnection = 250;

interface OpenConnections {
  plain: number;
  https: number;
}

/**
 * `limits.http_max_conns_per_client`. This program speaks only HTTP/1.1, so a client needs a connection for each watch that was a
 * stream at Consul. Therefore 250 connections over HTTPS count as one, while at least half of the file descriptors are left.
 */
export class ConnectionLimit {
  /** 0: no limit. */
  max: number;
  readonly #filesMax: number;
  readonly #open = new Map<string, OpenConnections>();
  #total = 0;

  constructor(max: number, filesMax = ownFilesMax()) {
    this.max = max;
    this.#filesMax = filesMax;
  }

  /** Counts a connection, and returns the function to call at its end. Undefined: the client has too many. */
  admit(client: string, kind: keyof OpenConnections): (() => void) | undefined {
    const existing = this.#open.get(client) ?? { plain: 0, https: 0 };
    const after = { ...existing, [kind]: existing[kind] + 1 };
    // A client's watches must not keep its writes out, however few descriptors are left.
    const sharing = kind === 'plain' || 2 * this.#total < this.#filesMax ? streamsPerConnection : 1;
    const counted = after.plain + Math.ceil(after.https / sharing);
    if (this.max > 0 && counted > this.max && client !== '') return undefined;
    this.#open.set(client, existing);
    existing[kind] += 1;
    this.#total += 1;
    return () => {
      existing[kind] -= 1;
      this.#total -= 1;
      if (existing.plain + existing.https === 0) this.#open.delete(client);
    };
  }
}

/** Node has raised the limit as far as it may. Without /proc, this is the usual one of macOS. */
function ownFilesMax(): number {
  const limits = existsSync('/proc/self/limits') ? readFileSync('/proc/self/limits', 'utf8') : '';
  return Number(/^Max open files +(\d+)/m.exec(limits)?.[1] ?? 10_240);
}
