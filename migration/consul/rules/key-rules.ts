/**
 * Why a key needs attention. Not every key can be named by a URL: Consul cleans the decoded path, so that a leading slash, and
 * an empty or dot segment, lead to another key; it responds with 400 to a non-printable character (Consul 1.8.7). Such keys exist,
 * since `/v1/txn` takes any string.
 */
export type KeyOddity =
  | 'not-utf8'
  | 'non-printable'
  | 'leading-slash'
  | 'double-slash'
  | 'dot-segment'
  | 'outer-space'
  | 'refused-by-1.21.5';

/** What Go's unicode.IsPrint refuses: all but letters, marks, numbers, punctuation, symbols and the ASCII space. */
const nonPrintable = /[^\p{L}\p{M}\p{N}\p{P}\p{S} ]/u;
/** The only names that Consul 1.21.5 takes (CVE-2025-11392). Later versions refuse less. */
const takenBy1215 = /^[a-zA-Z0-9,_./\-?&=]+$/;
const loneSurrogate = /\p{Cs}/u;
const replacementCharacter = '\uFFFD';

export function keyOddities(key: string): readonly KeyOddity[] {
  const found: KeyOddity[] = [];
  // Go writes U+FFFD for bytes that are not UTF-8, so that the key's true name is lost.
  if (!hasTrueName(key)) found.push('not-utf8');
  if (nonPrintable.test(key)) found.push('non-printable');
  if (key.startsWith('/')) found.push('leading-slash');
  if (key.includes('//')) found.push('double-slash');
  if (hasDotSegment(key)) found.push('dot-segment');
  if (key !== key.trim()) found.push('outer-space');
  if (!takenBy1215.test(key)) found.push('refused-by-1.21.5');
  return found;
}

/**
 * Whether a listed name is the key's true name. U+FFFD replaces bytes that are not UTF-8, and no read of such a name finds the
 * key. So an empty result for that name proves nothing.
 */
export function hasTrueName(key: string): boolean {
  return !key.includes(replacementCharacter) && !loneSurrogate.test(key);
}

/** Whether `/v1/kv/<key>` names this key, or prefix, and no other. The empty prefix is safe. */
export function isPathSafe(key: string): boolean {
  return (
    !key.startsWith('/') &&
    !key.includes('//') &&
    !hasDotSegment(key) &&
    !nonPrintable.test(key) &&
    !key.includes(replacementCharacter)
  );
}

function hasDotSegment(key: string): boolean {
  return key.includes('.') && key.split('/').some((segment) => segment === '.' || segment === '..');
}

/**
 * Whether a node is copied and compared. Its name must fit in a URL, but Consul takes any name in `/v1/catalog/register`.
 */
export function isNodeNameMirrored(name: string): boolean {
  const odd = keyOddities(name).some((oddity) => oddity !== 'refused-by-1.21.5' && oddity !== 'outer-space');
  return !odd && name !== '';
}

/**
 * The names under which Consul may have an entry, when only the key of its register is known. Keys are in JavaScript's lower
 * case, which differs from Go's for the Turkish İ and for a Greek Σ at the end of a word.
 */
export function spellingsOf(key: string): readonly string[] {
  const other = key.replaceAll('i\u0307', 'İ').replaceAll('ς', 'Σ');
  return other === key ? [key] : [key, other];
}
