const shortages: Readonly<Record<string, string>> = {
  EMFILE: 'the gateway has too many open files: raise its limit (ulimit -n, LimitNOFILE)',
  ENFILE: 'the machine has too many open files: raise fs.file-max',
  ENOSPC: 'the disk is full: free some space',
  EDQUOT: 'the disk quota is used up: free some space',
  ENOMEM: 'the machine is out of memory',
};

/** What the machine lacks and what to do, if that caused the error; else undefined. */
export function shortageOf(error: unknown): string | undefined {
  if (typeof error !== 'object' || error === null) return undefined;
  const { code = '', cause } = error as NodeJS.ErrnoException;
  return shortages[code] ?? shortageOf(cause);
}
