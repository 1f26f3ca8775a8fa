import * as z from 'zod/mini';

/** A token or a folder. `name` is an accessor ID, or a result of `usagePrefix`. */
export const usedForm = z.object({ of: z.enum(['token', 'prefix']), name: z.string() });
export type Used = z.infer<typeof usedForm>;
