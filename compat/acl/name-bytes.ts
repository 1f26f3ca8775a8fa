// Consul compares the names in rules byte by byte, so `key_prefix "\xc3"` covers "é" and "ü". A byte that is no whole character
// is kept in a string as a lone surrogate, U+DC80 to U+DCFF (as Python's "surrogateescape" does).

export function isAscii(name: string): boolean {
  return !/[\u0080-\uffff]/.test(name);
}

/** The UTF-8 bytes of a name, one character for each byte. */
export function nameBytes(name: string): string {
  return name.replaceAll(/([\udc80-\udcff])|[^\p{ASCII}\udc80-\udcff]+/gu, (text, loose?: string) =>
    loose === undefined
      ? Buffer.from(text).toString('latin1')
      : String.fromCharCode(loose.charCodeAt(0) - 0xdc00),
  );
}
