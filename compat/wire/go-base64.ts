import { err, ok, type Result } from '../../src/kernel/result.ts';

/**
 * Decodes as Go's `base64.StdEncoding`: padding is required, line breaks are ignored. The error names the offset
 * that Go reports.
 */
export function decodeGoBase64(text: string): Result<Uint8Array, string> {
  if (standard.test(text) && text.length % 4 === 0) return ok(Buffer.from(text, 'base64'));
  const at = corruptAt(Buffer.from(text));
  // Node ignores line breaks too.
  return at === undefined ? ok(Buffer.from(text, 'base64')) : err(`illegal base64 data at input byte ${at}`);
}

const standard = /^[A-Za-z0-9+/]*={0,2}$/;

const isDigit = Array.from({ length: 256 }, (_, byte) => /[A-Za-z0-9+/]/.test(String.fromCharCode(byte)));

/** The offset that Go reports: of the first invalid character, or of the last incomplete group of four. Undefined: it is valid. */
function corruptAt(bytes: Uint8Array): number | undefined {
  let inGroup = 0;
  let groupStart = 0;
  for (let at = 0; at < bytes.length; at++) {
    const byte = bytes[at] as number;
    if (byte === 0x0a || byte === 0x0d) continue;
    if (inGroup === 0) groupStart = at;
    if (isDigit[byte] !== true) return byte !== 0x3d || inGroup < 2 ? at : paddingProblem(bytes, at, inGroup);
    inGroup = (inGroup + 1) & 3;
  }
  return inGroup === 0 ? undefined : groupStart;
}

/** The offset of the error in padding that starts at `at`: a missing second `=`, or data after the padding. */
function paddingProblem(bytes: Uint8Array, at: number, inGroup: number): number | undefined {
  let next = skipBreaks(bytes, at + 1);
  if (inGroup === 2) {
    if (next >= bytes.length) return bytes.length;
    if (bytes[next] !== 0x3d) return next - 1;
    next = skipBreaks(bytes, next + 1);
  }
  return next < bytes.length ? next : undefined;
}

function skipBreaks(bytes: Uint8Array, from: number): number {
  let at = from;
  while (bytes[at] === 0x0a || bytes[at] === 0x0d) at += 1;
  return at;
}
