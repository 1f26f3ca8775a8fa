import type { Answer, AnswerHead, AnswerSteps, Reply } from '../../compat/wire/http.ts';

/** Runs the steps of an answer, and calls `between` after every 64 of them. Returns the text made between two calls. */
export function inPieces(
  answer: Reply | Answer | AnswerSteps | undefined,
  between: (nth: number) => void,
): { readonly pieces: readonly string[]; readonly head: AnswerHead } {
  if (answer === undefined || 'body' in answer) throw new Error('the answer has no steps');
  const pieces: string[] = [];
  for (;;) {
    let text = '';
    for (let step = 0; step < 64; step++) {
      const { done, value } = answer.next();
      if (done === true) return { pieces: [...pieces, text], head: value };
      text += typeof value === 'object' ? Buffer.from(value.text).toString() : (value ?? '');
    }
    between(pieces.length);
    pieces.push(text);
  }
}
