// The part of the pages that is loaded only where a value is edited. Other files import nothing but its types.

export { createCodeView, type CodeView } from './code-view.ts';
export { hunksOf, withLineEndingsOf } from './compare.ts';
export { syntaxProblem } from './syntax.ts';
