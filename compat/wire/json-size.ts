/**
 * The most values that the JSON of a request may have, unless its route allows more. Parsed, the three bytes `{},` take about
 * 60 bytes of memory, so a limit on bytes alone does not protect the heap. A host with 1,000 services sends about 40,000.
 */
export const jsonValuesMax = 200_000;

/** Whether a JSON text has more than `max` elements and fields, at all levels together. The text is not parsed, and may be invalid. */
export function hasMoreValues(json: Uint8Array, max: number): boolean {
  if (json.length <= max) return false;
  let values = 0;
  for (let at = 0; at < json.length && values <= max; at++) {
    const byte = json[at];
    // A comma, a bracket or a brace.
    if (byte === 0x2c || byte === 0x5b || byte === 0x7b) values += 1;
    else if (byte === 0x22)
      for (at += 1; at < json.length && json[at] !== 0x22;) at += json[at] === 0x5c ? 2 : 1;
  }
  return values > max;
}
