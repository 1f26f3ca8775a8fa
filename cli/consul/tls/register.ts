import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { isIP } from 'node:net';
import type { Command } from 'commander';
import { CommandFailure, Misuse, warnNoEffect } from '../../../compat/client/failure.ts';
import { fileProblem } from '../../../compat/client/file-problem.ts';
import { boolFlag, intFlag, listFlag, textFlag } from '../../../compat/client/flags.ts';
import { addConsulCommand, addGroup } from '../command.ts';
import type { LeafOptions, Pair } from './certificates.ts';

interface CaFlags {
  readonly additionalNameConstraint?: readonly string[];
  readonly clusterId?: string;
  readonly commonName?: string;
  readonly days: number;
  readonly domain: string;
  readonly nameConstraint?: boolean;
}

interface CertificateFlags {
  readonly additionalDnsname?: readonly string[];
  readonly additionalIpaddress?: readonly string[];
  readonly ca?: string;
  readonly cli?: boolean;
  readonly client?: boolean;
  readonly days: number;
  readonly dc: string;
  readonly domain: string;
  readonly key?: string;
  readonly node?: string;
  readonly server?: boolean;
}

export function registerTls(program: Command): void {
  const tls = addGroup(program, 'tls', 'Make certificates for a fleet');
  const ca = addGroup(tls, 'ca', 'Make a CA');
  addConsulCommand<CaFlags>(ca, 'create', {
    summary: 'Make a CA',
    description: 'Makes a CA, and puts its certificate and its key into this directory.',
    asks: 'nobody',
    flags: [
      listFlag(
        'additional-name-constraint',
        'name',
        'With -name-constraint: a further name that it may sign for.',
      ),
      textFlag('cluster-id', 'id', 'Give it the URI spiffe://ID.DOMAIN.'),
      textFlag('common-name', 'name', 'Its name. Default: Grapevine CA and its serial number.'),
      intFlag('days', 'days', 'How long it is valid.').default(1825),
      textFlag('domain', 'domain', "The domain of the fleet's DNS.").default('consul'),
      boolFlag('name-constraint', 'Let it sign for names below the domain and for localhost only.'),
    ],
    run: async ({ flags, say }) => {
      const files = [`${flags.domain}-agent-ca.pem`, `${flags.domain}-agent-ca-key.pem`] as const;
      const taken = files.find((file) => existsSync(file));
      if (taken !== undefined) throw new CommandFailure(`${taken} already exists.`);
      const permitted = [...(flags.additionalNameConstraint ?? []), flags.domain, 'localhost'];
      const { createCa } = await import('./certificates.ts');
      if (flags.additionalNameConstraint !== undefined && flags.nameConstraint !== true) {
        warnNoEffect('-additional-name-constraint', 'it needs -name-constraint');
      }
      const pair = await createCa({
        name: flags.commonName || undefined,
        uri: flags.clusterId ? `spiffe://${flags.clusterId}.${flags.domain}`.toLowerCase() : undefined,
        days: flags.days,
        permitted: flags.nameConstraint === true ? permitted : undefined,
      });
      save(files, pair, say);
      return { json: { Certificate: files[0], Key: files[1] } };
    },
  });
  const certificate = addGroup(tls, 'cert', 'Make certificates');
  addConsulCommand<CertificateFlags>(certificate, 'create', {
    summary: 'Make a certificate',
    description: 'Makes a certificate that the CA in this directory signs, and puts it here with its key.',
    asks: 'nobody',
    flags: [
      listFlag('additional-dnsname', 'name', 'A further name that it is valid for.'),
      listFlag('additional-ipaddress', 'address', 'A further address that it is valid for.'),
      textFlag('ca', 'path', 'The CA. Default: DOMAIN-agent-ca.pem.'),
      boolFlag('cli', 'For people who use the program.'),
      boolFlag('client', 'For agents that are clients.'),
      intFlag('days', 'days', 'How long it is valid.').default(365),
      textFlag('dc', 'name', 'The datacenter.').default('dc1'),
      textFlag('domain', 'domain', "The domain of the fleet's DNS.").default('consul'),
      textFlag('key', 'path', 'The key of the CA. Default: DOMAIN-agent-ca-key.pem.'),
      textFlag('node', 'name', 'With -server: a name of this server alone.'),
      boolFlag('server', 'For gateways and Consul servers.'),
    ],
    after: 'Example:\n  $ grapevine tls ca create && grapevine tls cert create -server -dc=eu',
    run: async ({ flags, say }) => {
      const kinds = (['server', 'client', 'cli'] as const).filter((each) => flags[each] === true);
      const [kind] = kinds;
      if (kind === undefined || kinds.length > 1)
        throw new Misuse('Please provide either -server, -client, or -cli');
      if (flags.node && kind !== 'server') throw new Misuse('-node requires -server');
      const options = leafOptions(kind, flags);
      const caFiles = [
        (flags.ca ?? '#DOMAIN#-agent-ca.pem').replace('#DOMAIN#', flags.domain),
        (flags.key ?? '#DOMAIN#-agent-ca-key.pem').replace('#DOMAIN#', flags.domain),
      ] as const;
      const authority = { certificate: read('CA', caFiles[0]), key: read('CA key', caFiles[1]) };
      if (kind === 'server') say(warning);
      say(`==> Using ${caFiles[0]} and ${caFiles[1]}`);
      const { createLeaf } = await import('./certificates.ts');
      const files = freeFiles(`${flags.dc}-${kind}-${flags.domain}`);
      save(files, await createLeaf(authority, options), say);
      return { json: { Certificate: files[0], Key: files[1] } };
    },
  });
}

const warning = `==> WARNING: Server Certificates grants authority to become a
    server and access all state in the cluster including root keys
    and all ACL tokens. Do not distribute them to production hosts
    that are not server nodes. Store them as securely as CA keys.`;

function leafOptions(kind: 'server' | 'client' | 'cli', flags: CertificateFlags): LeafOptions {
  const name = `${kind}.${flags.dc}.${flags.domain}`;
  const [names, addresses] = [trimmed(flags.additionalDnsname), trimmed(flags.additionalIpaddress)];
  const wrong = addresses.find((address) => isIP(address) === 0);
  if (wrong !== undefined)
    throw new Misuse(`-additional-ipaddress: ${JSON.stringify(wrong)} is not an IP address`);
  return {
    name,
    dnsNames: [...names, ...(flags.node ? [`${flags.node}.${name}`] : []), name, 'localhost'],
    addresses: [...addresses, ...(kind === 'cli' ? [] : ['127.0.0.1'])],
    days: flags.days,
    usages: kind === 'cli' ? [] : ['server', 'client'],
  };
}

function trimmed(values: readonly string[] = []): readonly string[] {
  return values.map((value) => value.trim()).filter((value) => value !== '');
}

function read(what: string, path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    throw new CommandFailure(`Error reading ${what}: ${fileProblem(error, path)}`);
  }
}

/** The first number that no certificate of this name has. */
function freeFiles(name: string): readonly [certificate: string, key: string] {
  for (let i = 0; ; i++) {
    const files = [`${name}-${i}.pem`, `${name}-${i}-key.pem`] as const;
    if (!files.some((file) => existsSync(file))) return files;
  }
}

function save(files: readonly [string, string], pair: Pair, say: (line: string) => void): void {
  writeFileSync(files[0], pair.certificate, { flag: 'wx' });
  say(`==> Saved ${files[0]}`);
  writeFileSync(files[1], pair.key, { flag: 'wx', mode: 0o600 });
  say(`==> Saved ${files[1]}`);
}
