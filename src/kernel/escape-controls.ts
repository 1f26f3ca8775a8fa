/**
 * Escapes the characters that control a terminal or reverse the order of what is read, except line feeds and tabs. They are shown
 * as JSON has them, so JSON stays what it was.
 */
export function escapeControls(text: string): string {
  return text.replaceAll(
    /[^\P{Cc}\n\t]|[\p{Bidi_Control}\u2028\u2029]/gu,
    (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}
