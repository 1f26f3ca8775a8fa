import { z } from 'zod';

export interface Problem {
  readonly path: readonly PropertyKey[];
  readonly message: string;
}

/**
 * The first problems that a model finds in a value, up to `max`. The model's own parse lists all of them, and a list of `{}` then
 * takes hundreds of times its size in memory. Checks of a list or object as a whole are left to that parse.
 *
 * `listOf` in compat/wire/first-error.ts has the same purpose, but no JSON Schema can be made from it.
 */
export function firstProblems(model: z.ZodType, value: unknown, max: number): readonly Problem[] {
  const problems: Problem[] = [];
  const path: PropertyKey[] = [];
  /** Returns whether to go on. */
  const inside = (name: PropertyKey, inner: z.core.$ZodType, item: unknown): boolean => {
    path.push(name);
    visit(inner, item);
    path.pop();
    return problems.length < max;
  };
  const visit = (each: z.core.$ZodType, given: unknown): void => {
    const { def } = each as z.ZodType as { def: z.core.$ZodTypes['_zod']['def'] };
    if (def.type === 'optional' && given === undefined) return;
    if ('innerType' in def && given !== undefined && given !== null) visit(def.innerType, given);
    else if (def.type === 'array' && Array.isArray(given))
      given.every((item, at) => inside(at, def.element, item));
    else if (def.type === 'record' && isObject(given))
      Object.keys(given).every((name) => inside(name, def.valueType, given[name]));
    else if (def.type === 'object' && isObject(given))
      Object.entries(def.shape).every(([name, field]) => inside(name, field, given[name]));
    else {
      for (const issue of z.safeParse(each, given).error?.issues ?? [])
        problems.push({ path: [...path, ...issue.path], message: issue.message });
    }
  };
  visit(model, value);
  return problems.slice(0, max);
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}
