import { closestMatch } from 'leven';

/** The candidate that is most similar to a misspelt word; undefined if none is similar enough. Candidates are in lower case. */
export function closest(word: string, candidates: readonly string[]): string | undefined {
  // A third of the letters may be wrong: "datadir" finds "data_dir", "foo" finds nothing. Two swapped letters count as two edits.
  const maxDistance = word.length < 4 ? 1 : Math.max(2, Math.floor(word.length / 3));
  return closestMatch(word.toLowerCase(), candidates, { maxDistance });
}
