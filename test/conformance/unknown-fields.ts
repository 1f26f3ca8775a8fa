// Finds out from a running Consul which fields it knows at each level of each body, and what it answers to others.
//
// Most probes end with the unknown field `Last`. Consul names the first unknown field, so an error about `Last` shows that it has
// accepted all before it, and the request changes nothing.

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gunzipSync, gzipSync } from 'node:zlib';
import { aclBodies } from '../../compat/acl/body-forms.ts';
import { consulBodyForms } from '../../compat/routes/body-forms.ts';
import type { BodyForm, Shape } from '../../compat/wire/body-shape.ts';
import type { JsonObject, JsonValue } from '../../compat/wire/go-json.ts';
import { projectRoot } from '../support/agent-process.ts';
import { consulVersion, startRealConsul } from '../support/real-consul.ts';
import { untilSettled } from '../support/until-settled.ts';

/** The way to an object in a body. `0` enters a list. */
export type Path = readonly (string | 0)[];

export interface Level {
  /** A key of `formsByRequest`. */
  readonly request: string;
  readonly path: Path;
  /** Status and text of the answers to the fields `Misspelt` and `Namespace`. */
  readonly misspelt: string;
  readonly namespace: string;
  /** The names that Consul accepts, among those that were tried. Missing: it accepts any. */
  readonly known?: readonly string[];
}

interface Recording {
  readonly version: string;
  readonly tried: readonly string[];
  readonly levels: readonly Level[];
}

const file = join(projectRoot(), 'test/conformance/recordings/unknown-fields.json.gz');
const token = '11111111-2222-4333-8444-555555555555';
const id = '00000000-0000-0000-0000-000000000002';

export const aclConfig = {
  acl: { enabled: true, default_policy: 'deny', tokens: { master: token, default: token } },
};

/** Every request with a JSON body that a gateway serves as Consul does. Undefined: any field is accepted. */
export const formsByRequest: ReadonlyMap<string, BodyForm | undefined> = new Map<
  string,
  BodyForm | undefined
>([
  ...Object.entries(consulBodyForms).map(
    ([request, form]) => [request.replace(/\/$/, `/${id}`), form] as const,
  ),
  ['PUT /v1/session/create', undefined],
  ['PUT /v1/agent/token/default', aclBodies.agentToken],
  ['PUT /v1/acl/bootstrap', aclBodies.bootstrap],
  ['POST /v1/acl/login', aclBodies.login],
  ['POST /v1/acl/templated-policy/preview/builtin/service', aclBodies.preview],
  [`PUT /v1/acl/token/${id}/clone`, aclBodies.token],
  ...Object.entries({
    token: aclBodies.token,
    policy: aclBodies.policy,
    role: aclBodies.role,
    'auth-method': aclBodies.authMethod,
    'binding-rule': aclBodies.bindingRule,
  }).flatMap(([name, form]) => [
    [`PUT /v1/acl/${name}`, form] as const,
    [`PUT /v1/acl/${name}/${id}`, form] as const,
  ]),
]);

/** A body with these fields at a path, and `Last` at its end. */
export function probe(path: Path, names: readonly string[]): JsonValue {
  const fields: JsonObject = Object.fromEntries(names.map((name) => [name, null]));
  const body = path.reduceRight<JsonValue>(
    (inner, step) => (step === 0 ? [inner] : { [step]: inner }),
    fields,
  );
  return Array.isArray(body) ? [...body, { Last: null }] : { ...(body as JsonObject), Last: null };
}

/** Returns the status and the text. The ID of a new session is left out. */
export async function send(url: string, request: string, body: JsonValue): Promise<string> {
  const [method = '', path = ''] = request.split(' ');
  const headers = { 'X-Consul-Token': token };
  const response = await fetch(url + path, { method, headers, body: JSON.stringify(body) });
  const text = await response.text();
  return response.ok ? '200' : `${response.status} ${text}`;
}

export function readUnknownFields(): Recording {
  return JSON.parse(gunzipSync(readFileSync(file)).toString()) as Recording;
}

function namesIn(shape: Shape | undefined): readonly string[] {
  if (shape?.kind !== 'struct') return shape === undefined ? [] : namesIn(shape.of);
  return [...shape.fields].flatMap(([name, nested]) => [name, ...namesIn(nested)]);
}

/** Fields that were once accepted or shown, and snake case of fields that have no such spelling. */
const nearMisses = [
  'legacy',
  'writerequest',
  'enterprisemeta',
  'proxydestination',
  'script',
  'check_id',
  'node_meta',
];

/** Consul closes the connection when some of the fields that it knows are `null`, such as `Proxy`. */
const panicked = 'no answer';

const isAccepted = (answer: string): boolean =>
  answer === '200' || answer === panicked || answer.endsWith('unknown field "Last"');
const isMisspelt = (answer: string): boolean => answer.endsWith('unknown field "Misspelt"');

export async function recordUnknownFields(): Promise<void> {
  const consul = await startRealConsul({ config: aclConfig });
  await untilSettled(consul);
  const names = [...formsByRequest.values()].flatMap((form) => namesIn(form?.shape));
  const tried = [...new Set([...names, ...nearMisses])].toSorted();
  const levels: Level[] = [];

  const explore = async (request: string, path: Path, misspelt: string): Promise<void> => {
    const ask = (at: Path, name: string): Promise<string> =>
      send(consul.url, request, probe(at, [name])).catch(() => panicked);
    const isStrict = isMisspelt(misspelt);
    const known: string[] = [];
    for (const name of isStrict ? tried : []) if (isAccepted(await ask(path, name))) known.push(name);
    levels.push({
      request,
      path,
      misspelt,
      namespace: await ask(path, 'Namespace'),
      ...(isStrict && { known }),
    });
    // `Connect` accepts any field, but its sidecar does not. A sidecar's own `Connect` would lead on for ever.
    const hasSidecar = path.indexOf('connect') === path.length - 1 && path.length > 0;
    const inner = isStrict ? known : hasSidecar ? ['sidecarservice', 'sidecar_service'] : [];
    for (const name of inner) {
      if (name.startsWith('sidecar') && !hasSidecar) continue;
      // The value is an object, a list of objects, a map of objects, or none of these.
      const ways: readonly Path[] = [
        [...path, name],
        [...path, name, 0],
        [...path, name, 'key'],
      ];
      const answers = await Promise.all(ways.map((way) => ask(way, 'Misspelt')));
      const at = answers.some(isMisspelt) ? answers.findIndex(isMisspelt) : answers.findIndex(isAccepted);
      if (at >= 0) await explore(request, ways[at] ?? [], answers[at] ?? '');
    }
  };

  for (const [request, form] of formsByRequest) {
    const path: Path = form?.shape.kind === 'list' ? [0] : [];
    await explore(request, path, await send(consul.url, request, probe(path, ['Misspelt'])));
  }
  await consul.stop();
  writeFileSync(file, gzipSync(JSON.stringify({ version: consulVersion(), tried, levels }, null, 1)));
  console.log(`unknown-fields: recorded ${levels.length} levels at Consul ${consulVersion()}`);
}
