import { describe, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { RE2JS } from 're2js';
import { regexpCost } from '../../compat/filter/regexp-cost.ts';
import { decodeGoBase64 } from '../../compat/wire/go-base64.ts';
import { decodeJsonBody } from '../../compat/wire/json-body.ts';
import * as grammars from './grammars.ts';
import { inputsOf, pumped, pumpsOf } from './inputs.ts';
import { parsers, type Outcome, type Parser } from './parsers.ts';

// Whether time and memory grow linearly is measured by `npm run bench -- parsers`, with the same grammars.

/** The release check chooses a seed, and has time for more. */
const runs = process.env['GRAPEVINE_SEED'] === undefined ? 500 : 20_000;

/** What Node and its libraries say when a parser has not noticed a problem itself. */
const unclear =
  /^$|premature close|stream was destroyed|call stack|cannot read prop|is not a function|invalid (string|array) length|out of bounds|is out of range\. It/i;

/** The error, unless it is clear. It may quote its input a few times, with up to six characters for each byte. */
function unclearError(outcome: Outcome, input: Buffer): string | undefined {
  const isClear =
    outcome.ok || (!unclear.test(outcome.error) && outcome.error.length < 4000 + 20 * input.length);
  return isClear ? undefined : outcome.error.slice(0, 1000);
}

describe.each(Object.entries<Parser>(parsers))('the parser of: %s', (_, parser) => {
  const numRuns = Math.ceil(runs / (parser.slowness ?? 1));

  test('gives a result or a clear error for valid and damaged inputs', async () => {
    let accepted = 0;
    const property = fc.property(parser.inputs, async (input) => {
      const outcome = await parser.run(input);
      accepted += Number(outcome.ok);
      expect(unclearError(outcome, input)).toBeUndefined();
    });
    await fc.assert(property, { numRuns });
    // Otherwise the grammar does not reach the parser's depths.
    expect(accepted).toBeGreaterThan(0);
  });

  test('gives a result or a clear error for long and deeply nested inputs', async () => {
    const property = fc.property(pumpsOf(parser.inputs), async (pump) => {
      const input = pumped(pump, Math.min(parser.bytesMax, 64 * 1024));
      expect(unclearError(await parser.run(input), input)).toBeUndefined();
    });
    await fc.assert(property, { numRuns: Math.ceil(numRuns / 10), endOnFailure: true });
  });
});

test('the estimated size of a regular expression is never far below its real size', async () => {
  const property = fc.property(inputsOf(grammars.regexp), (input) => {
    const pattern = input.toString();
    const { expandedLength, classSteps } = regexpCost(pattern);
    if (expandedLength > 10_000 || classSteps > 20_000) return;
    let size = 0;
    try {
      size = RE2JS.compile(pattern).programSize();
    } catch {
      // An invalid pattern has no size.
    }
    expect(size).toBeLessThanOrEqual(2 * expandedLength + 4);
  });
  await fc.assert(property, { numRuns: runs });
});

test('JSON that is followed by other text is read as it is alone', async () => {
  const property = fc.property(inputsOf(grammars.json), (input) => {
    const alone = decodeJsonBody(input);
    fc.pre(alone.ok);
    expect(decodeJsonBody(Buffer.concat([input, Buffer.from(' !')]))).toEqual(alone);
  });
  await fc.assert(property, { numRuns: runs });
});

test('base64 is accepted exactly if it is whole groups of four, with line breaks anywhere', async () => {
  const property = fc.property(inputsOf(grammars.base64), (input) => {
    const joined = input.toString().replaceAll(/[\r\n]/g, '');
    const isValid = /^[A-Za-z0-9+/]*={0,2}$/.test(joined) && joined.length % 4 === 0;
    const decoded = decodeGoBase64(input.toString());
    expect(decoded.ok && decoded.value).toEqual(isValid && Buffer.from(joined, 'base64'));
  });
  await fc.assert(property, { numRuns: runs });
});
