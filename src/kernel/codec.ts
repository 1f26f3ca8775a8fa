import { Decoder, Encoder } from '@msgpack/msgpack';

// The binary encoding of register values and of the wire: MessagePack. 64-bit integers are bigints, so that a uint64
// such as a key's Flags keeps its value. Map keys are sorted, so that equal values have equal bytes: a write whose
// bytes are those that are stored is not logged.
//
// The library stays at 3.1.3. Later versions refuse the map keys `constructor` and `prototype`, which Consul allows in Meta.
const encoder = new Encoder({ useBigInt64: true, sortKeys: true });
const decoder = new Decoder({ useBigInt64: true });

/** Encodes plain data: numbers, bigints, strings, byte arrays, arrays, string-keyed objects. */
export function encode(value: unknown): Uint8Array {
  return encoder.encode(value);
}

/** Decodes what `encode` wrote; 64-bit integers become bigints. @throws RangeError on malformed bytes */
export function decode(bytes: Uint8Array): unknown {
  return decoder.decode(bytes);
}

export function bytesEqual(a: Uint8Array, b: Uint8Array): boolean {
  if (a.length !== b.length) return false;
  for (let i = 0; i < a.length; i++) if (a[i] !== b[i]) return false;
  return true;
}

/** Compares as memcmp does: negative, zero or positive. */
export function compareBytes(a: Uint8Array, b: Uint8Array): number {
  const length = Math.min(a.length, b.length);
  for (let i = 0; i < length; i++) {
    const difference = (a[i] as number) - (b[i] as number);
    if (difference !== 0) return difference;
  }
  return a.length - b.length;
}
