/** The oldest Node that runs the program: `engines` of package.json. The SQLite addon needs Node-API 10. */
const oldest = [22, 14] as const;

/**
 * What to tell whoever starts the program with an older Node; undefined where `version` (`22.14.0`) will do.
 */
export function oldNodeProblem(version: string): string | undefined {
  const [major = 0, minor = 0] = version.split('.').map(Number);
  if (major > oldest[0] || (major === oldest[0] && minor >= oldest[1])) return undefined;
  return (
    `grapevine needs Node ${oldest.join('.')} or later, and this is Node ${version}: ` +
    'install the newest LTS from https://nodejs.org, and make it the first `node` on PATH'
  );
}
