/**
 * Whether a key is sampled, by its hash: always or never, and the same on every gateway. A larger share holds all keys of a
 * smaller one. Choices for different purposes are independent.
 */
export function isSampled(subject: string, percent: number, purpose: string): boolean {
  if (percent >= 100) return true;
  return percent > 0 && hashOf(`${purpose}\n${subject}`) < (percent / 100) * 4_294_967_296;
}

/** Two hashes in one: millions of texts do not collide by chance, and the text cannot be read from it. */
export function wideHashOf(text: string): string {
  return `${hashOf(text)}.${hashOf(text, 0x2f0b4c47, 0x9e3779b1)}`;
}

/** A hash below 2^48, for counting distinct texts. */
export function numberHashOf(text: string): number {
  return hashOf(text) * 65_536 + (hashOf(text, 0x2f0b4c47, 0x9e3779b1) >>> 16);
}

/** FNV-1a with the final mix of MurmurHash3: fast and even, but no secret. */
function hashOf(text: string, seed = 0x811c9dc5, prime = 0x01000193): number {
  let hash = seed;
  for (let at = 0; at < text.length; at += 1) hash = Math.imul(hash ^ text.charCodeAt(at), prime);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}
