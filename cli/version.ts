import type { Command } from 'commander';
import { formatFlag, type Format } from '../compat/client/flags.ts';
import { packageCommit, packageVersion } from '../daemon/package-version.ts';
import { calledAsConsul } from '../compat/client/program-name.ts';

/** The Consul whose agent and API the behaviour is checked against. */
const consulReference = '1.21.4';

export function registerVersion(program: Command): void {
  program
    .command('version')
    .summary('Print the version')
    .description(
      'Prints the version and commit of Grapevine, and the version of Consul that it is measured against.',
    )
    .addOption(formatFlag())
    .action(async (options: { readonly format: Format }) => {
      const version = packageVersion();
      console.log(
        calledAsConsul()
          ? await versionAsConsul(version, options.format)
          : versionText(version, options.format),
      );
    });
}

function versionText(version: string, format: Format): string {
  if (format === 'json')
    return JSON.stringify(
      { Version: version, Revision: packageCommit(), ConsulReference: consulReference },
      null,
      3,
    );
  return `Grapevine v${version}\nSpeaks Consul's HTTP API, measured against Consul ${consulReference}\nCommit ${packageCommit()}`;
}

/** Scripts read the version of Consul from the first line. It is the one that gateways show as members. */
async function versionAsConsul(version: string, format: Format): Promise<string> {
  const { consulVersion } = await import('../compat/agent/own-catalog-entries.ts');
  const RPC = { Default: 2, Min: 2, Max: 3 };
  if (format === 'json') {
    // The date is Consul's for a build that has none.
    const build = { Revision: '', Prerelease: '', BuildDate: '1970-01-01T00:00:01Z' };
    return JSON.stringify({ Version: consulVersion, ...build, RPC, Grapevine: version }, null, 3);
  }
  return `Consul v${consulVersion}\nGrapevine v${version} in its place`;
}
