import { hasMoreValues } from '../../compat/wire/json-size.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { err, ok, type Result } from '../../src/kernel/result.ts';

// A file may come from anybody. Parsed, a value takes up to 60 bytes of memory and an object up to 200, so a long text of `{},`
// would fill the heap. A real report has a value for every 13 bytes, and an object for about every 100.

const bytesPerValueMin = 8;
const bytesPerObjectMin = 50;
/** This many values are accepted however short they are. */
const alwaysAllowed = 500_000;

/** Parses the JSON of a report, or of a file that goes with one. The error is one line that says what is wrong. */
export function parseFileJson(text: string): Result<unknown, string> {
  if (text.trim() === '') return err('it is empty');
  const excess = excessOf(text);
  if (excess !== undefined)
    return err(`it has more than ${excess} in ${text.length} characters, which no report has`);
  try {
    return ok(JSON.parse(text));
  } catch (error) {
    const cut = '}]'.includes(text.trimEnd().slice(-1)) ? '' : ' (cut short?)';
    return err(`it is not JSON${cut}: ${errorText(error)}`);
  }
}

function excessOf(text: string): string | undefined {
  if (text.length <= alwaysAllowed) return undefined;
  const allowed = (bytesEach: number): number => Math.max(alwaysAllowed, Math.floor(text.length / bytesEach));
  const [valuesMax, objectsMax] = [allowed(bytesPerValueMin), allowed(bytesPerObjectMin)];
  if (hasMoreValues(new TextEncoder().encode(text), valuesMax)) return `${valuesMax} values`;
  let objects = 0;
  for (let at = text.indexOf('{'); at !== -1 && objects <= objectsMax; at = text.indexOf('{', at + 1))
    objects += 1;
  return objects > objectsMax ? `${objectsMax} objects` : undefined;
}
