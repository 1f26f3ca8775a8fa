import { z } from 'zod';
import { isJsonObject, parseJson, renderJson, type JsonObject } from '../../compat/wire/go-json.ts';
import type { Clock } from '../../src/kernel/clock.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import type { Requester } from '../consul/http/connection.ts';
import type { Gate } from '../gate.ts';
import {
  answerBytesMax,
  answerTo,
  changesOf,
  idOf,
  listOf,
  tables,
  textOf,
  type ListChanges,
  type Lists,
  type Reading,
  abortedBy,
} from './acl-lists.ts';

// The switch from Consul's ACLs to the gateways' own. The command sends all lists while clients still change them. Then the gateways
// pause writes of ACLs (../acl/acl-pause.ts), and the command reads Consul again, sends what has changed, and puts the lists in force.

export interface Switch {
  readonly gateway: Requester;
  /** Abandons the import, unless its last part was sent. */
  readonly signal: AbortSignal;
  readonly read: () => Promise<Reading>;
  readonly clock: Clock;
  readonly skip: readonly string[];
  /** Names of gateways that are not waited for. */
  readonly without: readonly string[];
  readonly say: (line: string) => void;
}

export interface Switched {
  /** What is in force now. */
  readonly reading: Reading;
  /** Undefined: writes were not paused. */
  readonly pausedMs: number | undefined;
}

/** The last part was sent, and nobody knows whether it has arrived. */
export class SwitchInDoubt extends Error {}

/** The gateways cannot pause writes of ACLs. */
export class RedGate extends Error {
  readonly gate: Gate;

  constructor(name: string, detail: string) {
    super(`the gate ${name} is red: ${detail}`);
    this.gate = { name, state: 'red', detail };
  }
}

const writePauseGate = 'acl-write-pause';
const secondariesGate = 'no-other-datacenters';
const takeOverPath = '/v1/grapevine/acl/take-over';
const pausePath = '/v1/grapevine/migration/acl-pause';
/** Entries that go to the gateway at once. */
const entriesPerPart = 100;
const attemptsMax = 5;
/** From a gateway's refusal of the last part. */
const pauseOverText = 'has ended before their import';
/** Between two pauses, the writes that have waited get this time. */
const restMs = 2000;

export async function switchAcls(how: Switch, first: Reading): Promise<Switched> {
  const { gateway, signal, read, clock, say } = how;
  await sendAll(abortedBy(signal, gateway), first.lists);
  let sent = first;
  for (let attempt = 1; ; attempt++) {
    signal.throwIfAborted();
    const startMs = clock.monoMs();
    const pause = await askPause(how, false);
    if (pause === undefined) return { reading: await switchWhenQuiet(how, sent), pausedMs: undefined };
    try {
      const last = await read();
      await sendChanges(gateway, changesOf(sent.lists, last.lists), { Pause: pause });
      sent = last;
      await sendLast(how, {
        Pause: pause,
        Total: tables.reduce((sum, name) => sum + last.lists[name].length, 0),
      });
      return { reading: last, pausedMs: clock.monoMs() - startMs };
    } catch (error) {
      // If this fails too, the gateways end the pause themselves.
      await put(gateway, pausePath, { end: pause }).catch(() => undefined);
      if (!errorText(error).includes(pauseOverText) || attempt === attemptsMax) throw error;
      say('The import took longer than the 30 s for which writes of ACLs may wait. Trying again');
      await clock.sleep(restMs, signal);
    }
  }
}

/** The id of a new write pause. Undefined: no gateway forwards writes to Consul, or the operator has skipped the gate. */
export async function askPause(
  { gateway, skip, without, say }: Switch,
  dryRun: boolean,
): Promise<string | undefined> {
  if (skip.includes(writePauseGate)) return undefined;
  let { status, text } = await put(gateway, pausePath, { dryRun, without });
  if (status === 409 && text.startsWith('{')) {
    const { unconfirmed } = z.object({ unconfirmed: z.array(z.string()) }).parse(JSON.parse(text));
    const risk = `${unconfirmed.join(', ')} cannot hold writes of global ACLs, so a token that is revoked there before its own import could become valid again`;
    if (!skip.includes(secondariesGate)) {
      throw new RedGate(
        secondariesGate,
        `${risk}. Start those gateways, or give "grapevine migrate finish" one that is down with ` +
          `-without NODE.DATACENTER. Skip this gate only if nothing changes global ACLs there meanwhile`,
      );
    }
    say(`${secondariesGate} (skipped): ${risk}`);
    ({ status, text } = await put(gateway, pausePath, { dryRun, without, skipsSecondaries: true }));
  }
  if (status === 200) return z.object({ id: z.string().nullable() }).parse(JSON.parse(text)).id ?? undefined;
  const why = text.slice(0, 1000);
  throw new RedGate(writePauseGate, `${why}. Skip this gate only if nothing changes ACLs meanwhile`);
}

/** Without a pause, the lists are put in force once two readings agree. */
async function switchWhenQuiet(how: Switch, first: Reading): Promise<Reading> {
  const { gateway, signal, read } = how;
  for (let attempt = 1, sent = first; ; attempt++) {
    const again = await read();
    if (
      changesOf(sent.lists, again.lists).every(
        ({ changed, removed }) => changed.length + removed.length === 0,
      )
    ) {
      await sendLast(how, {});
      return sent;
    }
    if (attempt === attemptsMax)
      throw new Error("Consul's ACLs keep changing: stop what changes them, and run the command again");
    await sendAll(abortedBy(signal, gateway), again.lists);
    sent = again;
  }
}

const singular: Readonly<Record<ListChanges['name'], string>> = {
  Policies: 'policy',
  Roles: 'role',
  Tokens: 'token',
  AuthMethods: 'auth method',
  BindingRules: 'binding rule',
};

/** What clients have changed directly at Consul since the last reading, which the gateways lack. Never rejects. */
export async function directChanges(
  { gateway, read, clock }: Switch,
  imported: Reading,
): Promise<readonly string[]> {
  try {
    // Consul deletes expired tokens itself, and the gateways end them too. Its clock may be a little ahead.
    const hasExpired = (entry: JsonObject): boolean =>
      Date.parse(textOf(entry, 'ExpirationTime')) <= clock.fleetMs() + 5000;
    const lacking: string[] = [];
    // In a federation the gateways write to Consul too (../acl/acls-for-secondaries.ts).
    const agrees = async (
      name: ListChanges['name'],
      entry: JsonObject,
      isRemoved: boolean,
    ): Promise<boolean> =>
      imported.others.length > 0 &&
      (await permissionsAt(gateway, name, entry)) === (isRemoved ? null : permissionsOf(entry));
    for (const { name, changed, removed } of changesOf(imported.lists, (await read()).lists)) {
      for (const entry of changed)
        if (!(await agrees(name, entry, false)))
          lacking.push(`${singular[name]} ${idOf(entry)} was created or changed`);
      for (const entry of removed)
        if (!hasExpired(entry) && !(await agrees(name, entry, true)))
          lacking.push(`${singular[name]} ${idOf(entry)} was deleted`);
    }
    return lacking;
  } catch (error) {
    return [`Consul could not be read again, so anything may have changed: ${errorText(error)}`];
  }
}

/** Null: the gateway has no such entry. Undefined: it cannot be compared. */
async function permissionsAt(
  gateway: Requester,
  name: ListChanges['name'],
  entry: JsonObject,
): Promise<string | null | undefined> {
  const path = `/v1/acl/${singular[name].replace(' ', '-')}/${encodeURIComponent(idOf(entry))}`;
  const { status, text } = await answerTo(gateway, { method: 'GET', path, bytesMax: answerBytesMax });
  if (status === 404 || (status === 403 && text.includes('token does not exist'))) return null;
  const parsed =
    status === 200 && name !== 'AuthMethods' && name !== 'BindingRules' ? parseJson(text) : undefined;
  return parsed?.ok === true && isJsonObject(parsed.value) ? permissionsOf(parsed.value) : undefined;
}

/** What a token, role or policy grants, as text that does not depend on the order of its links. */
function permissionsOf(entry: JsonObject): string {
  const lists = ['Policies', 'Roles', 'ServiceIdentities', 'NodeIdentities', 'TemplatedPolicies'].map(
    (list) =>
      listOf(entry[list])
        .map((item) => textOf(item, 'ID') || renderJson(item))
        .toSorted(),
  );
  return renderJson([textOf(entry, 'Rules'), entry['Datacenters'] ?? [], ...lists]);
}

async function sendAll(gateway: Requester, lists: Lists): Promise<void> {
  await sendPart(gateway, { First: true });
  await sendChanges(
    gateway,
    tables.map((name) => ({ name, changed: lists[name], removed: [] })),
  );
}

/** Deletions come first, because a new entry may have the name of a deleted one. */
async function sendChanges(
  gateway: Requester,
  changes: readonly ListChanges[],
  common: JsonObject = {},
): Promise<void> {
  const inParts = async (field: string, entries: readonly (JsonObject | string)[]): Promise<void> => {
    for (let at = 0; at < entries.length; at += entriesPerPart)
      await sendPart(gateway, { ...common, [field]: entries.slice(at, at + entriesPerPart) });
  };
  for (const { name, removed } of changes) await inParts(`Removed${name}`, removed.map(idOf));
  for (const { name, changed } of changes) await inParts(name, changed);
}

async function sendLast({ gateway, signal }: Switch, part: JsonObject): Promise<void> {
  signal.throwIfAborted();
  const { status, text } = await put(gateway, takeOverPath, { ...part, Last: true }).catch(
    (error: unknown) => {
      throw new SwitchInDoubt(errorText(error));
    },
  );
  // The part was taken, its response was lost, and it was sent again.
  if (status === 200 || text.includes('of its own already')) return;
  const why = `${gateway.address}: ${status} ${text.slice(0, 500)}`;
  throw status >= 500 ? new SwitchInDoubt(why) : new Error(why);
}

/** Returns the gateway's response. */
export async function sendPart(gateway: Requester, part: JsonObject): Promise<string> {
  const { status, text } = await put(gateway, takeOverPath, part);
  if (status !== 200) throw new Error(`${gateway.address}: ${status} ${text.slice(0, 500)}`);
  return text;
}

function put(gateway: Requester, path: string, body: JsonObject): ReturnType<typeof answerTo> {
  return answerTo(gateway, { method: 'PUT', path, body: renderJson(body), bytesMax: answerBytesMax });
}
