import { renderJson } from '../../../compat/wire/go-json.ts';
import { count } from '../../../compat/text/format.ts';
import { directChanges, sendPart, switchAcls, SwitchInDoubt } from '../../../migration/once/acl-switch.ts';
import { errorText } from '../../../src/kernel/error-text.ts';
import type { ExitCode, Host } from '../host.ts';
import { openSides, readSettings, withTokenHint, type CommonFlags } from './settings.ts';
import { passAclGates, skippableGates } from '../../../migration/gates/acl-gates.ts';
import {
  type KnownEntries,
  type Lists,
  type Reading,
  readLists,
  tables,
  abortedBy,
} from '../../../migration/once/acl-lists.ts';
import { aclWarnings } from '../../../migration/once/acl-warnings.ts';
import { followPrimary, untilPrimaryMigrated } from '../../../migration/once/acl-primary.ts';

export type AclFlags = CommonFlags & {
  readonly dryRun?: boolean;
  readonly json?: boolean;
  readonly skip?: readonly string[];
};

/** What the calls of one `migrate finish` share. */
export interface ImportState {
  readonly known: KnownEntries;
  /** Names of gateways that are not waited for. */
  readonly without: readonly string[];
  /** Set after the import: what was changed directly at Consul meanwhile. */
  directChanges?: readonly string[];
}

/** `grapevine migrate acl`: the last step of a migration, after which the fleet's own access control lists count. */
export async function aclCommand(
  flags: AclFlags,
  host: Host,
  state: ImportState = { known: new Map(), without: [] },
): Promise<ExitCode> {
  const settings = readSettings(flags, host.env);
  if (!settings.ok) {
    host.complain(settings.error);
    return 2;
  }
  const { skip = [] } = flags;
  const mistyped = skip.find((name) => !skippableGates.includes(name));
  if (mistyped !== undefined) {
    host.complain(
      `cannot skip ${JSON.stringify(mistyped)}: this command can skip only ${skippableGates.join(', ')}`,
    );
    return 2;
  }
  const { source, target: gateway } = settings.value;
  // The gateways accept Consul's tokens for as long as they enforce Consul's ACLs.
  const tokens = { ...settings.value, target: { ...gateway, token: gateway.token || source.token } };
  const { signal } = host;
  // An interrupt ends the requests of `sides`. Those of `lasting` end a write pause, or complete the import.
  const lasting = openSides(tokens, host.clock, new AbortController().signal, (_side, text) =>
    host.progress.line(text),
  );
  const sides = { source: abortedBy(signal, lasting.source), target: abortedBy(signal, lasting.target) };
  try {
    const said = JSON.parse(await sendPart(sides.target, { DryRun: true })) as {
      Datacenter?: string;
      KeyListPolicy?: boolean;
    };
    const target = { datacenter: said.Datacenter ?? '', keyListPolicy: said.KeyListPolicy === true };
    const read = (): Promise<Reading> => readLists(sides.source, target, state.known);
    const say = (line: string): void => host.progress.line(line);
    const how = {
      gateway: lasting.target,
      signal,
      read,
      clock: host.clock,
      skip,
      without: state.without,
      say,
    };
    let reading = await read();
    const following =
      reading.primary === undefined
        ? undefined
        : {
            gateway: sides.target,
            primary: reading.primary,
            sleep: (ms: number) => host.clock.sleep(ms, host.signal),
            say,
          };
    if (following !== undefined) await untilPrimaryMigrated(following);
    // Before the gates, because such a policy may be why one of them is red.
    for (const line of aclWarnings(reading.lists)) host.complain(`Warning: ${line}.`);
    const { lines, unchecked } = await passAclGates(sides, target, reading, how);
    for (const line of lines) host.progress.line(line);
    if (flags.dryRun !== true) {
      for (const each of reading.left) host.progress.line(`Will not import ${each}`);
      host.progress.line(noWayBack(reading.lists));
      if (following !== undefined) await followPrimary(following);
      const switched = await switchAcls(how, reading);
      ({ reading } = switched);
      if (switched.pausedMs !== undefined)
        say(`Writes of ACLs were paused for ${Math.round(switched.pausedMs)} ms`);
      state.directChanges = await directChanges(
        { ...how, read: () => readLists(lasting.source, target, state.known) },
        reading,
      );
    }
    host.progress.end();
    const isDryRun = flags.dryRun === true;
    host.print(
      flags.json === true ? reportJson(reading, isDryRun, unchecked) : reportText(reading, isDryRun),
    );
    const direct = state.directChanges ?? [];
    if (direct.length > 0) host.complain(directChangesText(direct));
    return reading.left.length + direct.length > 0 ? 1 : 0;
  } catch (error) {
    host.progress.end();
    if (signal.aborted && !(error instanceof SwitchInDoubt)) {
      host.complain("Interrupted. Nothing was imported, and Consul's ACLs stay in force.");
      return 130;
    }
    host.complain(withTokenHint(errorText(error), tokens));
    host.complain(error instanceof SwitchInDoubt ? unknownEnd : 'Nothing was imported.');
    return 2;
  } finally {
    lasting.close();
  }
}

const unknownEnd =
  'Everything was sent, but the gateway did not confirm it. Run the command again: it either imports the ACLs, ' +
  'or says that this fleet has some of its own already, which means that the import succeeded.';

function directChangesText(changes: readonly string[]): string {
  return [
    'These changes were made directly at Consul during the import, and the gateways lack them. Repeat each at a gateway, and point its client at a gateway:',
    ...changes.map((each) => `  ${each}`),
  ].join('\n');
}

function reportJson(
  { lists, left, primary }: Reading,
  isDryRun: boolean,
  unchecked: readonly string[],
): string {
  const counts = Object.fromEntries(tables.map((name) => [name, lists[name].length]));
  return renderJson(
    {
      DryRun: isDryRun,
      ...counts,
      NotTakenOver: left,
      NotCompared: unchecked,
      Warnings: aclWarnings(lists),
      ...(primary && { Follows: primary }),
    },
    2,
  );
}

function reportText({ lists, left, primary, others }: Reading, isDryRun: boolean): string {
  const counts = tables.map((name) => `${count(lists[name].length)} ${words[name]}`).join(', ');
  return [
    isDryRun ? `Would import ${counts}.` : `Imported ${counts}. The fleet's own ACLs apply from now on.`,
    ...(left.length === 0 ? [] : ['Not imported:', ...left.map((each) => `  ${each}`)]),
    ...(primary === undefined ? [] : [`Policies, roles and global tokens follow datacenter ${primary}.`]),
    isDryRun ? noWayBack(lists) : 'Consul is not needed for access control any more.',
    ...(isDryRun || others.length === 0
      ? []
      : [
          `Next, run "grapevine migrate finish" in ${others.join(', ')}: until then, changes of these ACLs do not reach them, and their gateways refuse writes of global ACLs.`,
        ]),
  ].join('\n');
}

function noWayBack({ Policies, Tokens }: Lists): string {
  const logins = Tokens.filter((token) => 'AuthMethod' in token).length;
  return (
    `The import cannot be rolled back: Consul could not recreate the policies (${count(Policies.length)}) with their ` +
    `IDs, nor the tokens of auth methods (${count(logins)}).`
  );
}

const words: Readonly<Record<(typeof tables)[number], string>> = {
  Policies: 'policies',
  Roles: 'roles',
  Tokens: 'tokens',
  AuthMethods: 'auth methods',
  BindingRules: 'binding rules',
};
