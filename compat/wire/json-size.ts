/**
 * The most values that the JSON of a request may have, unless its route allows more. Parsed, the three bytes `{},` take about
 * 60 bytes of memory, so a limit on bytes alone does not protect the heap. A host with 1,000 services sends about 40,000.
 */
export const jsonValuesMax = 200_000;

const [quote, backslash, comma, bracket, brace] = Buffer.from('"\\,[{');

/** Whether a JSON text has more than `max` elements and fields, at all levels together. The text is not parsed, and may be invalid. */
export function hasMoreValues(json: Uint8Array, max: number): boolean {
  if (json.length <= max) return false;
  let values = 0;
  let isInString = false;
  for (let at = 0; at < json.length && values <= max; at++) {
    const byte = json[at];
    if (byte === quote) isInString = !isInString;
    else if (isInString) at += Number(byte === backslash);
    else if (byte === comma || byte === bracket || byte === brace) values += 1;
  }
  return values > max;
}
