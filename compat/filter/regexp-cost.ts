// RE2 cannot be interrupted, and tells the size of a regular expression only after it has compiled it. Two things make a short
// pattern expensive: `{1000}` copies what it follows, and a class is built from single characters if it ignores case.

export interface RegexpCost {
  /** Characters, classes and operators, with every repetition `{n,m}` written out. */
  readonly expandedLength: number;
  /** About how many steps it takes to build the classes. */
  readonly classSteps: number;
}

const escaped = String.raw`\\(?:x\{[\da-fA-F]*\}|x[\da-fA-F]{2}|[0-7]{1,3}|[^])`;
const table = String.raw`\\[pP](?:\{\^?\w*\}|[^])`;
const token = new RegExp(
  String.raw`(?<quoted>\\Q[^]*?(?:\\E|$))|(?<table>${table})|${escaped}|(?<flags>\(\?[a-zA-Z-]*\))|\{(?<low>0|[1-9]\d*)(?:,(?<high>0|[1-9]\d*)?)?\}|\[\^?|[^]`,
  'uy',
);
const classItem = new RegExp(
  String.raw`(?<table>${table})|\[:\^?[a-z]+:\]|\\[dDsSwW]|(?<low>${escaped}|[^])(?:-(?<high>${escaped}|[^\]]))?`,
  'uy',
);

/** The highest character that has another case. */
const foldedMax = 0x1e943;
/** For a table such as `\pL`, which has up to 700 ranges. */
const tableSteps = 5000;
/** Each repetition of such a class may copy all its ranges. */
const largeClassLength = 20;

/** Estimates from above what it costs to compile a pattern in Go's syntax. The pattern may be invalid. */
export function regexpCost(pattern: string): RegexpCost {
  const mayFold = /\(\?[a-zA-Z]{0,8}i|\(\?[a-zA-Z]{9}/.test(pattern);
  /** The lengths before each open parenthesis. */
  const outer: number[] = [];
  let [length, last, classSteps, at] = [0, 0, 0, 0];
  const next = (form: RegExp): RegExpExecArray => {
    form.lastIndex = at;
    const found = form.exec(pattern) as RegExpExecArray;
    at = form.lastIndex;
    if (found.groups?.['table'] !== undefined) classSteps += tableSteps;
    return found;
  };
  const readClass = (): void => {
    // A bracket at the start of a class is a character.
    for (let isFirst = true; at < pattern.length && (isFirst || pattern[at] !== ']'); isFirst = false) {
      const { low, high } = next(classItem).groups ?? {};
      if (mayFold && low !== undefined && high !== undefined)
        classSteps += Math.max(0, Math.min(codeOf(high, 0o777), foldedMax) - codeOf(low, 0));
    }
    at += 1;
  };
  while (at < pattern.length) {
    const stepsBefore = classSteps;
    const { 0: text, groups: { quoted, flags, low, high = low } = {} } = next(token);
    // A repetition after these applies to what precedes them.
    if (flags !== undefined || quoted === String.raw`\Q\E`) continue;
    if (text.startsWith('[')) readClass();
    if (text === '(') {
      outer.push(length);
      [length, last] = [0, 0];
      continue;
    }
    if (text === ')') [length, last] = [outer.pop() ?? 0, length + 2];
    else if (low !== undefined) {
      // RE2 refuses more than 1,000 itself.
      const times = Math.max(1, Number(low), Number(high));
      [length, last] = [length - last, times > 1000 ? last : (last + 1) * times];
    } else if ('*+?'.includes(text)) [length, last] = [length - last, last + 2];
    else last = quoted?.length ?? (classSteps - stepsBefore >= tableSteps ? largeClassLength : 1);
    length += last;
  }
  return { expandedLength: outer.reduce((sum, each) => sum + each, length), classSteps };
}

/** The code of one end of a range; `small` for the short escapes, which are all below 512. */
function codeOf(char: string, small: number): number {
  if (char.startsWith(String.raw`\x{`)) return Number.parseInt(char.slice(3), 16) || 0;
  return char.startsWith('\\') ? small : (char.codePointAt(0) ?? 0);
}
