import { must } from '../../src/kernel/assert.ts';
import { atOnce, type Steps } from '../../src/kernel/steps.ts';
import { jsonType, type Answer, type AnswerSteps, type Piece } from './http.ts';

// Turns the steps of an answer into bytes.

/** Small parts of text are joined into pieces of about this length. */
const pieceLength = 64 * 1024;

/** The next pieces of a body. */
export interface Taken {
  readonly pieces: readonly Piece[];
  /** Set if the body ends with them. */
  readonly head?: Omit<Answer, 'body'>;
}

/** Runs the steps until they end, or have made more than `bytesMax`. A caller that then wants no more calls `abandon`. */
export function* take(steps: AnswerSteps, bytesMax: number): Steps<Taken> {
  const pieces: Piece[] = [];
  let [text, bytes] = ['', 0];
  const endText = (): void => {
    if (text !== '') pieces.push({ text: Buffer.from(text), isShared: false });
    text = '';
  };
  while (bytes <= bytesMax) {
    const { done, value } = steps.next();
    if (done === true) {
      endText();
      return { pieces, head: { status: 200, contentType: jsonType, ...value } };
    }
    if (typeof value === 'string') {
      text += value;
      bytes += value.length;
      if (text.length >= pieceLength) endText();
    } else if (value !== undefined) {
      endText();
      pieces.push(value);
      bytes += value.text.length;
    }
    yield;
  }
  endText();
  return { pieces };
}

/** Ends steps that may not have run to their end, which closes their snapshot. */
export function abandon(steps: AnswerSteps): void {
  steps.return({ index: 0 });
}

/** A small body is returned as text: as a buffer it would keep a whole slab of Node's buffer pool in memory. */
export function joined(pieces: readonly Piece[]): string | Uint8Array {
  const body = Buffer.concat(pieces.map(({ text }) => text));
  return body.length < Buffer.poolSize ? body.toString() : body;
}

/** Makes all of an answer without a pause. */
export function wholeAnswer(answer: Answer | AnswerSteps): Answer {
  if ('body' in answer) return answer;
  const { pieces, head } = atOnce(take(answer, Infinity));
  return { ...must(head), body: joined(pieces) };
}
