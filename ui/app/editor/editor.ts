import { createCodeView } from './code-view.ts';
import { hunksOf, withLineEndingsOf } from './compare.ts';
import { syntaxProblem } from './syntax.ts';

/** The part of the pages that is loaded only where a value is edited. Other files import nothing but its types. */
export const editor = { createCodeView, hunksOf, withLineEndingsOf, syntaxProblem };
export type Editor = typeof editor;
