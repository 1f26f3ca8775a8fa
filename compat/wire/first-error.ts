import * as z from 'zod/mini';

// Zod's own arrays and records collect an error for every field of every item. For a list of empty objects that takes 400 times
// the memory of the request. These schemas stop at the first invalid item; use them for lists that clients send.

export function listOf<T>(item: z.ZodMiniType<T>): z.ZodMiniType<T[]> {
  return z.pipe(
    z.custom<readonly unknown[]>(Array.isArray),
    z.transform((list, { issues }) => parsedEntries(item, list.entries(), issues).map(([, value]) => value)),
  );
}

export function mapOf<T>(item: z.ZodMiniType<T>): z.ZodMiniType<Record<string, T>> {
  return z.pipe(
    z.custom<object>((given) => typeof given === 'object' && given !== null && !Array.isArray(given)),
    z.transform((map, { issues }) => Object.fromEntries(parsedEntries(item, Object.entries(map), issues))),
  );
}

function parsedEntries<Key extends string | number, T>(
  item: z.ZodMiniType<T>,
  entries: Iterable<readonly [Key, unknown]>,
  issues: z.core.$ZodRawIssue[],
): readonly (readonly [Key, T])[] {
  const values: (readonly [Key, T])[] = [];
  for (const [key, input] of entries) {
    const parsed = item.safeParse(input);
    if (!parsed.success) {
      const { path = [], message = '' } = parsed.error.issues[0] ?? {};
      issues.push({ code: 'custom', input, path: [key, ...path], message });
      break;
    }
    values.push([key, parsed.data]);
  }
  return values;
}
