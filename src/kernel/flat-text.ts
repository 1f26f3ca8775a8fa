/**
 * A copy of a text for keeping. V8 represents a part of a string as a pointer into the whole, so a token of 36 characters that was
 * cut from a URL of 1 MB would keep the megabyte in memory.
 */
export function flat(text: string): string {
  return JSON.parse(JSON.stringify(text)) as string;
}
