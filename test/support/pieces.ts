import type { Answer, LongAnswer, Reply } from '../../compat/wire/http.ts';

/** The pieces of an answer, which has to be a long one. `between` runs after each. */
export function piecesOf(
  answer: Reply | Answer | LongAnswer | undefined,
  between: (nth: number) => void,
): readonly string[] {
  if (answer === undefined || 'body' in answer) throw new Error('the answer was made at once');
  const pieces: string[] = [];
  for (let piece = answer.next(); piece !== undefined; piece = answer.next()) {
    between(pieces.length);
    pieces.push(Buffer.from(piece.text).toString());
  }
  answer.close();
  return pieces;
}
