const reasons: Readonly<Record<string, string>> = {
  EACCES: 'permission denied',
  EISDIR: 'is a directory',
  ENOENT: 'no such file or directory',
  ENOTDIR: 'not a directory',
};

/** A failed access to a file in Go's words: `open /x: no such file or directory`. */
export function fileProblem(error: unknown, path: string): string {
  const { code = '', message } = error as NodeJS.ErrnoException;
  return `${code === 'EISDIR' ? 'read' : 'open'} ${path}: ${reasons[code] ?? message}`;
}

/** Rewrites Node's `ENOENT: no such file or directory, open '/x'`, wherever it stands in a message, as `fileProblem` does. */
export function withFileProblemsInWords(message: string): string {
  return message.replaceAll(
    /\b(EACCES|EISDIR|ENOENT|ENOTDIR): [a-z ]+, (\w+)(?: '(.*)')?/g,
    (_, code: string, call: string, path?: string) =>
      `${call}${path === undefined ? '' : ` ${path}`}: ${reasons[code]}`,
  );
}
