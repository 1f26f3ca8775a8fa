// Fails if `npm audit` has an advisory for a package that the build bundles. Run it in the project's root, after the build.
// Exit codes: 0 no such advisory; 1 an advisory, or the audit failed; 3 the registry has no audit endpoint.
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { z } from 'zod';

const sbomSchema = z.object({
  components: z.array(z.object({ name: z.string(), version: z.string() })).min(1),
});
const lockSchema = z.object({ packages: z.record(z.string(), z.object({ version: z.string().optional() })) });
const noEndpointSchema = z.object({ statusCode: z.literal([404, 405, 501]) });
const auditSchema = z.object({
  vulnerabilities: z.record(
    z.string(),
    z.object({
      /** A string names a vulnerable dependency, which has an entry of its own. */
      via: z.array(z.union([z.string(), z.object({ title: z.string(), url: z.string() })])),
      /** The paths of the affected copies. */
      nodes: z.array(z.string()),
    }),
  ),
});

const readJson = (path: string): unknown => JSON.parse(readFileSync(path, 'utf8'));

function audit(): number {
  const { components } = sbomSchema.parse(readJson('dist/sbom.cdx.json'));
  const { packages } = lockSchema.parse(readJson('package-lock.json'));
  const { stdout, stderr } = spawnSync('npm', ['audit', '--json', '--include=dev'], { encoding: 'utf8' });
  const output: unknown = JSON.parse(stdout || 'null');
  if (noEndpointSchema.safeParse(output).success) return 3;
  const { data } = auditSchema.safeParse(output);
  if (data === undefined) throw new Error(`npm audit failed:\n${stdout}${stderr}`);
  const findings = components.flatMap(({ name, version }) => {
    const found = data.vulnerabilities[name];
    if (!found?.nodes.some((path) => packages[path]?.version === version)) return [];
    return found.via.flatMap((each) =>
      typeof each === 'string' ? [] : `${name}@${version}: ${each.title} (${each.url})`,
    );
  });
  console.log(findings.join('\n') || 'No shipped package has an advisory.');
  return findings.length === 0 ? 0 : 1;
}

process.exitCode = audit();
