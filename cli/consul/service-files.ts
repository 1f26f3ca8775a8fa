import { parseSource, readSources } from '../../compat/config/config-sources.ts';
import { decodeFragment } from '../../compat/config/decode-fragment.ts';
import type { Fragment } from '../../compat/config/config-schema.ts';
import { withSinglesInLists } from '../../compat/config/merge-fragments.ts';
import { renderProblems } from '../../compat/config/problems.ts';
import { isJsonObject, type JsonObject, type JsonValue } from '../../compat/wire/go-json.ts';
import { CommandFailure, warnNoEffect } from '../../compat/client/failure.ts';

export type FileService = NonNullable<Fragment['service']>;

/** The services of these files and directories, read as the agent would read them. All else in them is named. */
export async function servicesIn(paths: readonly string[]): Promise<readonly FileService[]> {
  const { sources, problems, warnings } = await readSources(paths, undefined, true);
  if (problems.length > 0) throw new CommandFailure(`Error: ${renderProblems(problems)}`);
  for (const warning of warnings) console.error(warning);
  return sources.flatMap((source) => {
    const parsed = parseSource(source);
    if (!parsed.ok) throw new CommandFailure(`Error: failed to parse ${source.name}: ${parsed.error}`);
    const decoded = decodeFragment(parsed.value ?? {}, source.name);
    if (decoded.problems.length > 0) throw new CommandFailure(`Error: ${renderProblems(decoded.problems)}`);
    const { services = [], ...others } = withSinglesInLists(decoded.fragment);
    if (services.length === 0) warnNoEffect(source.name, 'it defines no service');
    else if (Object.keys(others).length > 0) {
      warnNoEffect(`${Object.keys(others).join(', ')} in ${source.name}`, 'this command reads only services');
    }
    return services;
  });
}

/** The body that registers the service with the ids of checks and the weights that the agent would give it. */
export function registrationOf({ check, checks = [], token, weights, ...service }: FileService): JsonObject {
  if (token)
    warnNoEffect(`token of service ${JSON.stringify(service.name)}`, 'the token of this command is used');
  const all = [...checks, ...(check === undefined ? [] : [check])];
  return apiForm({
    ...service,
    weights: { passing: 1, warning: 1, ...weights },
    checks: all.map(({ id = '', service_id: _service, token: _token, ...rest }) => ({
      ...rest,
      check_id: id,
    })),
  } as JsonValue) as JsonObject;
}

/** Fields with names that people choose. */
const ownNames = new Set(['meta', 'header', 'tagged_addresses', 'config']);

/** A file may have these keys, to no effect. The API refuses them. */
function isOnlyForFiles(parent: string, name: string, value: JsonValue): boolean {
  if (name === 'namespace' || name === 'partition') return value === '' || value === 'default';
  return parent === 'expose' && name === 'port';
}

/** `enable_tag_override` of a file is `EnableTagOverride` in the API, which reads it without case. */
function apiForm(value: JsonValue, parent = ''): JsonValue {
  if (Array.isArray(value)) return value.map((item) => apiForm(item));
  if (!isJsonObject(value)) return value;
  return Object.fromEntries(
    Object.entries(value)
      .filter(([name, field]) => !isOnlyForFiles(parent, name, field))
      .map(([name, field]) => [name.replaceAll('_', ''), ownNames.has(name) ? field : apiForm(field, name)]),
  );
}
