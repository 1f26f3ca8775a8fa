import { builtInPolicies } from '../../../src/state/acl/built-in.ts';
import { anonymousTokenId } from '../../../src/state/acl/values.ts';
import { CommandFailure } from '../../../compat/client/failure.ts';
import type { Api } from '../../../compat/client/api.ts';

/** Where the ACL objects of one kind are listed, and how messages name them. */
export interface Kind {
  readonly path: string;
  readonly id: 'ID' | 'AccessorID';
  readonly noun: string;
  /** Names that may stand for the ids of built-in objects. */
  readonly builtIn?: ReadonlyMap<string, string>;
}

export const policies: Kind = {
  path: '/v1/acl/policies',
  id: 'ID',
  noun: 'policy',
  builtIn: new Map(builtInPolicies.map(({ name, id }) => [name, id])),
};
export const roles: Kind = { path: '/v1/acl/roles', id: 'ID', noun: 'role' };
export const tokens: Kind = {
  path: '/v1/acl/tokens',
  id: 'AccessorID',
  noun: 'token',
  builtIn: new Map([['anonymous', anonymousTokenId]]),
};
export const rules: Kind = { path: '/v1/acl/binding-rules', id: 'ID', noun: 'rule' };

type Row = Readonly<Record<string, unknown>>;

const idLength = 36;

/** People may give the beginning of an id, if only one id begins that way. */
export async function fullId(api: Api, kind: Kind, beginning: string): Promise<string> {
  const known = beginning.length === idLength ? beginning : kind.builtIn?.get(beginning);
  if (known !== undefined) return known;
  const all = await api.json<readonly Row[]>('GET', kind.path);
  const found = all.map((row) => String(row[kind.id])).filter((id) => id.startsWith(beginning));
  if (found.length > 1) throw new CommandFailure(`Partial ${kind.noun} ID is not unique`);
  if (found[0] === undefined) throw new CommandFailure(`No such ${kind.noun} ID with prefix: ${beginning}`);
  return found[0];
}

export async function idOfName(api: Api, kind: Kind, name: string): Promise<string> {
  const all = await api.json<readonly Row[]>('GET', kind.path);
  const found = all.find((row) => row['Name'] === name);
  if (found === undefined) throw new CommandFailure(`No such ${kind.noun} with name ${name}`);
  return String(found[kind.id]);
}
