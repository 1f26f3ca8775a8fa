// What clients may be answered, worked out from what operators wrote and were told. It shares no code with the gateways.

export interface Rule {
  readonly label: string;
  readonly isPrefix: boolean;
  readonly level: 'deny' | 'read' | 'write';
}

/** A policy has rules. A role or token has links. */
export interface Content {
  readonly rules: readonly Rule[];
  readonly links: readonly Entry[];
}

export interface Write {
  /** Null: a deletion. */
  readonly content: Content | null;
  readonly gateway: string;
  readonly sentMs: number;
  /** Infinity while it was not acknowledged: it may take effect at any time, or never. */
  doneMs: number;
}

/** A token, role or policy whose creation was acknowledged. */
export interface Entry {
  readonly table: 'token' | 'role' | 'policy';
  readonly id: string;
  readonly secret: string;
  readonly isLogin: boolean;
  readonly writes: Write[];
}

/** Whether a gateway must have heard of a write. */
export type Knows = (entry: Entry, write: Write) => boolean;

export const keys = ['acl/a', 'acl/a/x', 'acl/ab', 'acl/b'];
export const notFound = 'ACL not found';

/** What a client finds out that it may do, as one text. */
export function permissionsText(
  read: readonly string[],
  listed: readonly string[],
  written: readonly string[],
): string {
  return `reads ${read.join()}; lists ${listed.join()}; writes ${written.join()}`;
}

/** Whether some choice among the writes that may be in force at a gateway explains an answer. */
export function isExplained(answer: string, token: Entry, knows: Knows, fallback: Rule['level']): boolean {
  if (answer === notFound) {
    // A gateway that is counted as failed is not asked for its logins. All other tokens work everywhere at once.
    const mayBeUnknown = token.isLogin && !token.writes.some((write) => knows(token, write));
    return mayBeUnknown || inForce(token, knows).includes(null);
  }
  const explains = (rules: readonly Rule[], [next, ...rest]: readonly Entry[]): boolean => {
    if (next === undefined) {
      const read = keys.filter((key) => levelOf(rules, key, fallback) !== 'deny');
      return (
        answer ===
        permissionsText(
          read,
          read,
          keys.filter((key) => levelOf(rules, key, fallback) === 'write'),
        )
      );
    }
    return inForce(next, knows).some((content) =>
      content === null
        ? next !== token && explains(rules, rest)
        : explains([...rules, ...content.rules], [...rest, ...content.links]),
    );
  };
  return explains([], [token]);
}

/** The newest first. A deletion ends every write; another write ends those that were acknowledged before it was sent. */
function inForce(entry: Entry, knows: Knows): readonly (Content | null)[] {
  const known = entry.writes.filter((write) => knows(entry, write));
  if (known.some(({ content }) => content === null)) return [null];
  return entry.writes
    .filter(({ content, doneMs }) => content === null || !known.some(({ sentMs }) => doneMs < sentMs))
    .map(({ content }) => content)
    .toReversed();
}

/** Consul's rule: the exact label, else the longest prefix; among equal ones deny, then write, then read. */
function levelOf(rules: readonly Rule[], key: string, fallback: Rule['level']): Rule['level'] {
  const rank = ({ label, isPrefix, level }: Rule): number =>
    (isPrefix ? label.length : 100) * 3 + ['read', 'write', 'deny'].indexOf(level);
  const matching = rules.filter(({ label, isPrefix }) => (isPrefix ? key.startsWith(label) : key === label));
  return matching.toSorted((a, b) => rank(b) - rank(a))[0]?.level ?? fallback;
}
