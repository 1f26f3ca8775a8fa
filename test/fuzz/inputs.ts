import * as fc from 'fast-check';
import { mutate, mutations } from '../wire/mutations.ts';

// Makes inputs for a parser from its grammar: valid ones, damaged ones, and long ones.

/** A rule's choices. In a choice, `‹name›` stands for another rule. The first choice of each rule must not lead back to it. */
export type Grammar = Readonly<Record<string, readonly string[]>> & { readonly start: readonly string[] };

/** The texts of a grammar. */
export function textsOf(grammar: Grammar): fc.Arbitrary<string> {
  const rules = fc.letrec<Record<string, string>>((tie) => {
    const choiceOf = (choice: string): fc.Arbitrary<string> => {
      const parts = choice.split(/[‹›]/).map((part, at) => (at % 2 === 0 ? fc.constant(part) : tie(part)));
      return fc.tuple(...parts).map((texts) => texts.join(''));
    };
    return Object.fromEntries(
      Object.entries(grammar).map(([name, choices]) => [
        name,
        fc.oneof({ maxDepth: 4, depthSize: 'max' }, ...choices.map(choiceOf)),
      ]),
    );
  });
  return rules['start'] as fc.Arbitrary<string>;
}

/** Valid inputs, and such with changed, missing or repeated bytes. */
export function damaged(valid: fc.Arbitrary<Uint8Array>): fc.Arbitrary<Buffer> {
  const changed = fc.tuple(valid, valid, mutations).map((all) => mutate(...all));
  return fc.oneof(valid, changed).map((bytes) => Buffer.from(bytes));
}

/** The texts of a grammar, damaged ones, and its words in any order. */
export function inputsOf(grammar: Grammar, encoding: BufferEncoding = 'utf8'): fc.Arbitrary<Buffer> {
  const words = Object.values(grammar).flatMap((choices) =>
    choices.flatMap((choice) => choice.split(/‹\w+›/)),
  );
  const anyOrder = fc.array(fc.constantFrom(...words), { maxLength: 12 }).map((each) => each.join(''));
  const texts = fc.oneof({ arbitrary: textsOf(grammar), weight: 4 }, { arbitrary: anyOrder, weight: 1 });
  return damaged(texts.map((text) => Buffer.from(text, encoding)));
}

/** An input in five parts, of which the second and fourth are repeated. `a`, `(`, `b`, `)`, `c` gives deep nesting. */
export type Pump = readonly [Buffer, Buffer, Buffer, Buffer, Buffer];

export function pumpsOf(inputs: fc.Arbitrary<Buffer>): fc.Arbitrary<Pump> {
  const place = fc.noBias(fc.nat(9999));
  const length = fc.noBias(fc.oneof(fc.integer({ min: 1, max: 3 }), fc.integer({ min: 1, max: 24 })));
  const cuts = fc.tuple(place, length, place, fc.oneof(fc.constant(0), length));
  return fc
    .tuple(
      inputs.filter((input) => input.length > 0),
      cuts,
    )
    .map(([input, [first, firstBytes, second, secondBytes]]) => {
      const a = first % input.length;
      const b = Math.min(a + firstBytes, input.length);
      const c = b + (second % (input.length - b + 1));
      const d = c + secondBytes;
      return [
        input.subarray(0, a),
        input.subarray(a, b),
        input.subarray(b, c),
        input.subarray(c, d),
        input.subarray(d),
      ];
    });
}

/** The input of a pump with at most so many bytes, or with its parts once. */
export function pumped([start, first, middle, second, end]: Pump, bytes: number): Buffer {
  const room = bytes - start.length - middle.length - end.length;
  const times = Math.max(1, Math.floor(room / (first.length + second.length)));
  const repeated = (part: Buffer): Buffer => Buffer.alloc(part.length * times, part.length === 0 ? 0 : part);
  return Buffer.concat([start, repeated(first), middle, repeated(second), end]);
}
