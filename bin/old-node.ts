/** The oldest Node that runs the program: `engines` of package.json. The SQLite addon needs Node-API 10. */
const oldest = [22, 14] as const;
/** The next line got that version only with 23.6. */
const oldestOfNextLine = 6;

/**
 * What to tell whoever starts the program with an older Node; undefined where `version` (`22.14.0`) will do.
 */
export function oldNodeProblem(version: string): string | undefined {
  const [major = 0, minor = 0] = version.split('.').map(Number);
  const minorMin = major === oldest[0] ? oldest[1] : oldestOfNextLine;
  if (major > oldest[0] + 1 || (major >= oldest[0] && minor >= minorMin)) return undefined;
  return (
    `grapevine needs Node ${oldest.join('.')} or later (of 23, at least 23.${oldestOfNextLine}), and this is Node ${version}: ` +
    'install the newest LTS from https://nodejs.org, and make it the first `node` on PATH'
  );
}
