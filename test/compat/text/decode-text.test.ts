import { expect, test } from '@jest/globals';
import { decodeText } from '../../../compat/text/decode-text.ts';

const shown = '{"name":"café 😀 \ufffd"}';
const utf16 = Buffer.from(`\ufeff${shown}`, 'utf16le');

test.each([
  ['UTF-8', Buffer.from(shown)],
  ['UTF-8 with a byte-order mark, as Notepad writes it', Buffer.from(`\ufeff${shown}`)],
  ['UTF-16, as PowerShell 5 writes it', utf16],
  ['UTF-16 with the high byte first', Buffer.from(utf16).swap16()],
])('text is read from %s', (_encoding, bytes) => {
  expect(decodeText(bytes)).toEqual({ text: shown, isValid: true });
});

test('a Windows code page is not taken for UTF-8', () => {
  expect(decodeText(Buffer.from('café', 'latin1'))).toEqual({ text: 'caf\ufffd', isValid: false });
});

test('UTF-16 that was cut in the middle of a character is not valid', () => {
  expect(decodeText(utf16.subarray(0, -1)).isValid).toBe(false);
});
