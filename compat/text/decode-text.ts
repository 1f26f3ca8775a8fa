import { isUtf8 } from 'node:buffer';
import { getBOMEncoding, legacyHookDecode } from '@exodus/bytes/encoding-lite.js';

/**
 * Decodes UTF-8, or what the byte order mark says: Notepad and PowerShell write UTF-16, and UTF-8 with a mark. `isValid` is false
 * for any other encoding, and U+FFFD then stands for what could not be read.
 */
export function decodeText(bytes: Uint8Array): { readonly text: string; readonly isValid: boolean } {
  const isUtf16 = getBOMEncoding(bytes)?.startsWith('utf-16') === true;
  return { text: legacyHookDecode(bytes), isValid: isUtf16 ? bytes.length % 2 === 0 : isUtf8(bytes) };
}
