/** The oldest major version of Node that runs the program: `engines` of package.json. */
const oldest = 26;

/** What to tell whoever starts the program with an older Node; undefined where `version` (`26.1.0`) will do. */
export function oldNodeProblem(version: string): string | undefined {
  if (parseInt(version, 10) >= oldest) return undefined;
  return (
    `grapevine needs Node ${oldest} or later, and this is Node ${version}: ` +
    'install the newest LTS from https://nodejs.org, and make it the first `node` on PATH'
  );
}
