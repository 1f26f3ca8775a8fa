import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

// Says what the build has put into `dist`. npm cannot: bundled packages are development dependencies.

export interface BundledPackage {
  readonly name: string;
  readonly version: string;
  /** An SPDX expression. */
  readonly licence: string;
  readonly licenceText: string;
}

interface Manifest {
  readonly name: string;
  readonly version: string;
  readonly license?: string;
}

/** Packages that are published without their licence, and a package from the same repository that has it. */
const licensedWith: readonly (readonly [names: RegExp, sibling: string])[] = [
  [/^@aws-sdk\/(credential-provider-(http|login)|nested-clients)$/, 'node_modules/@aws-sdk/core'],
  [/^@koromix\/koffi-/, 'node_modules/koffi'],
];

/**
 * The packages to which these files belong, sorted by name, each version once.
 * @throws Error that names all packages without a licence or its text
 */
export function bundledPackages(files: readonly string[]): readonly BundledPackage[] {
  const directories = new Set(
    files.flatMap((file) => /^.*\/node_modules\/(?:@[^/]+\/)?[^/]+/.exec(file.replaceAll('\\', '/')) ?? []),
  );
  const byId = new Map([...directories].map(packageIn).map((each) => [purlOf(each), each]));
  const packages = [...byId].toSorted(([a], [b]) => (a < b ? -1 : 1)).map(([, each]) => each);
  const lacking = packages.filter(({ licence, licenceText }) => licence === '' || licenceText === '');
  if (lacking.length === 0) return packages;
  throw new Error(
    `cannot bundle ${lacking.map(({ name, version }) => `${name} ${version}`).join(', ')}: no licence, or no text of it. ` +
      'Replace the package, or say where its text is in `licensedWith` (scripts/bundled-packages.ts)',
  );
}

function packageIn(directory: string): BundledPackage {
  const { name, version, license = '' } = manifestIn(directory);
  const sibling = licensedWith.find(([names]) => names.test(name))?.[1];
  const licenceText = licenceTextIn(directory) || (sibling === undefined ? '' : licenceTextIn(sibling));
  return { name, version, licence: license, licenceText };
}

function manifestIn(directory: string): Manifest {
  return JSON.parse(readFileSync(join(directory, 'package.json'), 'utf8')) as Manifest;
}

/** The text of the licence file, or the MIT licence at the end of the README. Empty: there is neither. */
function licenceTextIn(directory: string): string {
  const read = (names: RegExp): string => {
    const file = readdirSync(directory).find((each) => names.test(each));
    return file === undefined ? '' : readFileSync(join(directory, file), 'utf8').trim();
  };
  const inReadme = /^Copyright .*\s+Permission is hereby granted[^]*?DEALINGS\s+IN\s+THE\s+SOFTWARE\./m;
  return read(/^(un)?licen[cs]e/i) || (inReadme.exec(read(/^readme/i))?.[0] ?? '');
}

export function licenceTexts(packages: readonly BundledPackage[]): string {
  return packages
    .map(({ name, version, licence, licenceText }) => `${name} ${version} (${licence})\n\n${licenceText}\n`)
    .join(`\n${'-'.repeat(80)}\n\n`);
}

/** A software bill of materials in CycloneDX 1.6. It has no time and no serial number, so that builds are reproducible. */
export function cycloneDx(packages: readonly BundledPackage[]): object {
  const { name, version, license = '' } = manifestIn('.');
  const program = componentOf('application', { name, version, licence: license });
  const components = packages.map((each) => componentOf('library', each));
  return {
    bomFormat: 'CycloneDX',
    specVersion: '1.6',
    version: 1,
    metadata: { component: program },
    components,
    dependencies: [{ ref: program.purl, dependsOn: components.map(({ purl }) => purl) }],
  };
}

function componentOf(type: string, each: Omit<BundledPackage, 'licenceText'>) {
  const { name, version, licence } = each;
  const purl = purlOf(each);
  return { type, 'bom-ref': purl, name, version, purl, licenses: [{ expression: licence }] };
}

function purlOf({ name, version }: Pick<BundledPackage, 'name' | 'version'>): string {
  return `pkg:npm/${name.replace('@', '%40')}@${version}`;
}
