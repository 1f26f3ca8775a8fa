import type { Command } from 'commander';
import {
  isJsonObject,
  parseJson,
  renderJson,
  type JsonObject,
  type JsonValue,
} from '../../../compat/wire/go-json.ts';
import { formatGoDuration, nsPerMs } from '../../../compat/wire/go-duration.ts';
import { CommandFailure, Misuse, during } from '../../../compat/client/failure.ts';
import { boolFlag, durationFlag, textFlag } from '../../../compat/client/flags.ts';
import { jsonOf, type Api } from '../../../compat/client/api.ts';
import { addConsulCommand, addGroup } from '../command.ts';
import { readDataSource } from '../data-source.ts';
import { asStruct } from './json.ts';
import { fieldLines, metaFields, type Field, type Indexes } from './text.ts';

interface AuthMethod extends Indexes {
  readonly Name: string;
  readonly Type: string;
  readonly DisplayName?: string;
  readonly Description?: string;
  readonly MaxTokenTTL?: string;
  readonly TokenLocality?: string;
  readonly Config?: JsonObject | null;
}

interface MethodFlags {
  readonly config?: string;
  readonly description?: string;
  readonly displayName?: string;
  readonly kubernetesCaCert?: string;
  readonly kubernetesHost?: string;
  readonly kubernetesServiceAccountJwt?: string;
  /** In milliseconds. */
  readonly maxTokenTtl?: number;
  readonly meta?: boolean;
  readonly name?: string;
  readonly noMerge?: boolean;
  readonly tokenLocality?: string;
  readonly type?: string;
}

const metaFlag = () => boolFlag('meta', 'Show the indexes too.');
const nameFlag = () => textFlag('name', 'name', 'Its name.');
const settingFlags = () => [
  textFlag('config', 'json', 'Its settings as JSON; @file reads them from a file, - from stdin.'),
  textFlag('description', 'text', 'What it is for.'),
  textFlag('display-name', 'name', 'How the console shows it.'),
  textFlag('kubernetes-ca-cert', 'pem', 'CA of the Kubernetes API; @file reads it from a file.'),
  textFlag('kubernetes-host', 'url', 'The Kubernetes API.'),
  textFlag('kubernetes-service-account-jwt', 'jwt', 'Token for the TokenReview API of Kubernetes.'),
  durationFlag('max-token-ttl', 'How long its tokens are valid.'),
  metaFlag(),
  textFlag('token-locality', 'local|global', 'Where its tokens are valid.'),
];

export function addAuthMethod(acl: Command): void {
  const method = addGroup(acl, 'auth-method', 'Manage how identities get tokens');
  addConsulCommand<MethodFlags>(method, 'create', {
    summary: 'Create an auth method',
    description: 'Creates an auth method: it gives tokens to who proves an identity of another system.',
    asks: 'datacenter',
    flags: [nameFlag(), textFlag('type', 'type', 'kubernetes or jwt.'), ...settingFlags()],
    run: async ({ flags, api }) => {
      for (const needed of ['type', 'name'] as const) {
        if ((flags[needed] ?? '') === '') throw new Misuse(`Missing required '-${needed}' flag`);
      }
      const config = configOf(flags);
      if (flags.type === 'kubernetes' && flags.config === undefined) {
        for (const [flag, key] of kubernetesFlags) {
          if ((config?.[key] ?? '') === '') throw new Misuse(`Missing required '-${flag}' flag`);
        }
      }
      const created = await during(
        'Failed to create new auth method',
        api().json<AuthMethod>('PUT', '/v1/acl/auth-method', {
          body: { Name: flags.name, Type: flags.type, ...settingsOf(flags), Config: config },
        }),
      );
      return { text: shownMethod(created, flags.meta), json: asStruct('method', created) };
    },
  });
  addConsulCommand<MethodFlags>(method, 'list', {
    summary: 'List all auth methods',
    description: 'Lists all auth methods.',
    asks: 'datacenter',
    flags: [metaFlag()],
    run: async ({ flags, api }) => {
      const all = await during(
        'Failed to retrieve the auth method list',
        api().json<readonly AuthMethod[]>('GET', '/v1/acl/auth-methods'),
      );
      const text = all
        .flatMap((each) => [
          `${each.Name}:`,
          ...fieldLines(
            [
              ['Type', each.Type],
              ...displayName(each),
              ['Description', each.Description ?? ''],
              ...(flags.meta === true ? metaFields(each) : []),
            ],
            14,
            '   ',
          ),
        ])
        .join('\n');
      return { text: all.length === 0 ? undefined : `${text}\n`, json: asStruct('listedMethod', all) };
    },
  });
  addConsulCommand<MethodFlags>(method, 'read', {
    summary: 'Show an auth method',
    description: 'Shows an auth method with its settings.',
    asks: 'datacenter',
    flags: [nameFlag(), metaFlag()],
    run: async ({ flags, api }) => {
      if ((flags.name ?? '') === '') throw new Misuse('Must specify the -name parameter');
      const found = await readMethod(api(), flags.name ?? '');
      return { text: shownMethod(found, flags.meta), json: asStruct('method', found) };
    },
  });
  addConsulCommand<MethodFlags>(method, 'update', {
    summary: 'Change an auth method',
    description: 'Changes what the flags give. With -no-merge everything else is emptied.',
    asks: 'datacenter',
    flags: [nameFlag(), ...settingFlags(), boolFlag('no-merge', 'Empty what the flags do not give.')],
    run: async ({ flags, api: open }) => {
      const { name = '' } = flags;
      if (name === '')
        throw new Misuse('Cannot update an auth method without specifying the -name parameter');
      const api = open();
      const before = await readMethod(api, name);
      const kept: Partial<AuthMethod> = flags.noMerge === true ? {} : before;
      const given = configOf(flags);
      const config = flags.config === undefined ? { ...kept.Config, ...given } : given;
      const changed = await during(
        `Error updating auth method ${JSON.stringify(name)}`,
        api.json<AuthMethod>('PUT', `/v1/acl/auth-method/${encodeURIComponent(name)}`, {
          body: { ...kept, Name: name, Type: before.Type, ...settingsOf(flags), Config: config },
        }),
      );
      return { text: shownMethod(changed, flags.meta), json: asStruct('method', changed) };
    },
  });
  addConsulCommand<MethodFlags>(method, 'delete', {
    summary: 'Delete an auth method',
    description: 'Deletes an auth method, its binding rules and the tokens that it gave.',
    asks: 'datacenter',
    flags: [nameFlag()],
    run: async ({ flags: { name = '' }, api }) => {
      if (name === '') throw new Misuse('Must specify the -name parameter');
      await during(
        `Error deleting auth method ${JSON.stringify(name)}`,
        api().done('DELETE', `/v1/acl/auth-method/${encodeURIComponent(name)}`),
      );
      return { text: `Auth method ${JSON.stringify(name)} deleted successfully`, json: { Name: name } };
    },
  });
}

const kubernetesFlags = [
  ['kubernetes-host', 'Host'],
  ['kubernetes-ca-cert', 'CACert'],
  ['kubernetes-service-account-jwt', 'ServiceAccountJWT'],
] as const;

function configOf(flags: MethodFlags): JsonObject | undefined {
  if (flags.config !== undefined) {
    if (flags.kubernetesHost || flags.kubernetesCaCert || flags.kubernetesServiceAccountJwt) {
      throw new Misuse("Cannot use command line arguments with '-config' flag");
    }
    const parsed = parseJson(readDataSource(flags.config, 'Error loading configuration file: ').toString());
    if (!parsed.ok) throw new CommandFailure(`Error parsing JSON for auth method config: ${parsed.error}`);
    if (!isJsonObject(parsed.value))
      throw new CommandFailure('Error parsing JSON for auth method config: not an object');
    return parsed.value;
  }
  const given = [
    ['Host', flags.kubernetesHost],
    [
      'CACert',
      flags.kubernetesCaCert === undefined ? undefined : readDataSource(flags.kubernetesCaCert).toString(),
    ],
    ['ServiceAccountJWT', flags.kubernetesServiceAccountJwt],
  ].filter((entry): entry is [string, string] => Boolean(entry[1]));
  return given.length === 0 ? undefined : Object.fromEntries(given);
}

function settingsOf(flags: MethodFlags): Partial<AuthMethod> {
  // As in Consul, an empty value changes nothing.
  return {
    ...(flags.description ? { Description: flags.description } : {}),
    ...(flags.displayName ? { DisplayName: flags.displayName } : {}),
    ...(flags.maxTokenTtl ? { MaxTokenTTL: formatGoDuration(flags.maxTokenTtl * nsPerMs) } : {}),
    ...(flags.tokenLocality ? { TokenLocality: flags.tokenLocality } : {}),
  };
}

async function readMethod(api: Api, name: string): Promise<AuthMethod> {
  const what = `Error reading auth method ${JSON.stringify(name)}`;
  const { status, body } = await during(
    what,
    api.ask('GET', `/v1/acl/auth-method/${encodeURIComponent(name)}`),
  );
  if (status === 404) throw new CommandFailure(`Auth method not found with name ${JSON.stringify(name)}`);
  if (status !== 200)
    throw new CommandFailure(`${what}: Unexpected response code: ${status} (${body.toString()})`);
  return jsonOf<AuthMethod>(body);
}

function displayName({ DisplayName = '' }: AuthMethod): readonly Field[] {
  return DisplayName === '' ? [] : [['DisplayName', DisplayName]];
}

function shownMethod(method: AuthMethod, meta = false): string {
  const ttl = method.MaxTokenTTL ?? '0s';
  const fields = fieldLines(
    [
      ['Name', method.Name],
      ['Type', method.Type],
      ...displayName(method),
      ['Description', method.Description ?? ''],
      ...(ttl === '0s' ? [] : [['MaxTokenTTL', ttl] as const]),
      ...((method.TokenLocality ?? '') === ''
        ? []
        : [['TokenLocality', method.TokenLocality ?? ''] as const]),
      ...(meta ? metaFields(method) : []),
    ],
    15,
  );
  return [...fields, 'Config:', renderJson(sorted(method.Config ?? null), 2)].join('\n');
}

/** Go prints the keys of a map in order. */
function sorted(value: JsonValue): JsonValue {
  if (Array.isArray(value)) return value.map(sorted);
  if (!isJsonObject(value)) return value;
  return Object.fromEntries(
    Object.entries(value)
      .toSorted(([a], [b]) => (a < b ? -1 : 1))
      .map(([name, field]) => [name, sorted(field)]),
  );
}
