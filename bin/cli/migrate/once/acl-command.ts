import { renderJson, type JsonObject } from '../../../../compat/wire/go-json.ts';
import type { Requester } from '../../../../migration/consul/http/connection.ts';
import { count } from '../../../../compat/cli/terminal/format.ts';
import { errorText } from '../../../../src/kernel/error-text.ts';
import type { ExitCode, Host } from '../host.ts';
import { openSides, readSettings, withTokenHint, type CommonFlags } from './settings.ts';
import { passAclGates, skippableGates } from '../../../../migration/once/acl-gates.ts';
import {
  answerBytesMax,
  answerTo,
  readLists,
  tables,
  type Lists,
  type Reading,
} from '../../../../migration/once/acl-lists.ts';
import { aclWarnings } from '../../../../migration/once/acl-warnings.ts';
import { followPrimary, untilPrimaryMigrated } from '../../../../migration/once/acl-primary.ts';

export type AclFlags = CommonFlags & {
  readonly dryRun?: boolean;
  readonly json?: boolean;
  readonly skip?: readonly string[];
};

const takeOverPath = '/v1/grapevine/acl/take-over';
/** Entries that go to the gateway at once. */
const entriesPerPart = 100;
/** How often everything is read again where somebody changes it meanwhile. */
const attemptsMax = 5;

/** `grapevine migrate acl`: the last step of a move, after which the fleet's own access control lists count. */
export async function aclCommand(flags: AclFlags, host: Host): Promise<ExitCode> {
  const settings = readSettings(flags, host.env);
  if (!settings.ok) {
    host.complain(settings.error);
    return 2;
  }
  const { skip = [] } = flags;
  const mistyped = skip.find((name) => !skippableGates.includes(name));
  if (mistyped !== undefined) {
    host.complain(
      `cannot skip ${JSON.stringify(mistyped)}: this command can skip only ${skippableGates.join(' and ')}`,
    );
    return 2;
  }
  const { sourceToken, targetToken } = settings.value;
  // The gateways accept Consul's tokens for as long as they enforce Consul's ACLs.
  const tokens = { ...settings.value, targetToken: targetToken || sourceToken };
  let isLastSent = false;
  const sides = openSides(tokens, host.clock, host.signal, (_side, text) => host.progress.line(text));
  try {
    const said = JSON.parse(await send(sides.target, { DryRun: true })) as {
      Datacenter?: string;
      KeyListPolicy?: boolean;
    };
    const target = { datacenter: said.Datacenter ?? '', keyListPolicy: said.KeyListPolicy === true };
    let reading = await readLists(sides.source, target);
    const following =
      reading.primary === undefined
        ? undefined
        : {
            gateway: sides.target,
            primary: reading.primary,
            sleep: (ms: number) => host.clock.sleep(ms, host.signal),
            say: (line: string) => host.progress.line(line),
          };
    if (following !== undefined) await untilPrimaryMigrated(following);
    // Before the gates, because such a policy may be why one of them is red.
    for (const line of aclWarnings(reading.lists)) host.complain(`Warning: ${line}.`);
    const { lines, unchecked } = await passAclGates(sides, target, skip);
    for (const line of lines) host.progress.line(line);
    if (flags.dryRun !== true) {
      for (const each of reading.left) host.progress.line(`Will not import ${each}`);
      host.progress.line(noWayBack(reading.lists));
      if (following !== undefined) await followPrimary(following);
      for (let attempt = 1; ; attempt++) {
        await sendLists(sides.target, reading.lists);
        const again = await readLists(sides.source, target);
        if (again.state === reading.state) break;
        if (attempt === attemptsMax)
          throw new Error("Consul's ACLs keep changing: stop what changes them, and run the command again");
        reading = again;
      }
      isLastSent = true;
      await send(sides.target, { Last: true });
    }
    host.progress.end();
    const isDryRun = flags.dryRun === true;
    host.print(
      flags.json === true ? reportJson(reading, isDryRun, unchecked) : reportText(reading, isDryRun),
    );
    return reading.left.length > 0 ? 1 : 0;
  } catch (error) {
    host.progress.end();
    host.complain(withTokenHint(errorText(error), tokens));
    host.complain(isLastSent ? unknownEnd : 'Nothing was imported.');
    return 2;
  } finally {
    sides.close();
  }
}

const unknownEnd =
  'Everything was sent, but the gateway did not confirm it. Run the command again: it either imports the ACLs, ' +
  'or says that this fleet has some of its own already, which means that the import succeeded.';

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
          `Next, run "grapevine migrate finish" in ${others.join(', ')}: until then, changes of these ACLs do not reach them.`,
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

async function sendLists(target: Requester, lists: Lists): Promise<void> {
  await send(target, { First: true });
  for (const name of tables) {
    for (let at = 0; at < lists[name].length; at += entriesPerPart) {
      await send(target, { [name]: lists[name].slice(at, at + entriesPerPart) });
    }
  }
}

async function send(target: Requester, part: JsonObject): Promise<string> {
  const request = {
    method: 'PUT',
    path: takeOverPath,
    body: renderJson(part),
    bytesMax: answerBytesMax,
  } as const;
  const { status, text: why } = await answerTo(target, request);
  // The last part was taken, and its answer lost: it was sent again.
  const isDone = part['Last'] === true && why.includes('of its own already');
  if (status !== 200 && !isDone) throw new Error(`${target.address}: ${status} ${why.slice(0, 500)}`);
  return why;
}
