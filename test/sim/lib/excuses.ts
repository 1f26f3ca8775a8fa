/** Prefixes of keys that some checks leave out, because a takeover or a restored backup may lose writes. */
export class Excuses {
  /** In zones that were taken over from an owner that may have been alive. */
  readonly takenOver = new Set<string>();
  /** In zones of a restored gateway: writes that no other gateway had seen are lost. */
  readonly restored = new Set<string>();
  /** Whole keys: those in the last batch of a group that has lost its majority. */
  readonly lastWrites = new Set<string>();
  /** A takeover has bypassed the route that refuses to split an owner's zones, as release 0.9 does. */
  maySplit = false;

  wasTakenOver(key: string): boolean {
    return this.takenOver.has(prefixOf(key));
  }

  /** Whether writes of this key, or below this prefix, may have been lost. */
  covers(key: string): boolean {
    return this.wasTakenOver(key) || this.restored.has(prefixOf(key)) || this.lastWrites.has(key);
  }
}

function prefixOf(key: string): string {
  return /^(?:zone|lent)-\d+\//.exec(key)?.[0] ?? '';
}
