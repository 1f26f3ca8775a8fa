import { addonProblem } from './addon-problem.ts';

/** The system's own functions, for what Node lacks. Rejects with a message for the operator. */
export async function openLibc() {
  try {
    const { default: koffi } = await import('koffi/indirect');
    return { libc: koffi.load(null), errno: (): number => koffi.errno() };
  } catch (cause) {
    throw new Error(addonProblem('the addon for system calls', cause), { cause });
  }
}
