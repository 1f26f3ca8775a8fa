import { readFileSync } from 'node:fs';
import type { Command } from 'commander';
import { plural } from '../../compat/text/format.ts';
import type { RehearsalReport } from '../../migration/operators/rehearse.ts';
import { isEqual, type Verification } from '../../migration/operators/report/verification.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import { jsonFlag } from '../fleet/fleet-client.ts';
import { listFlag, textFlag } from '../../compat/client/flags.ts';
import { addClientFlags } from '../../compat/client/client-flags.ts';
import { sendCommand, showAnswer, type MigrateFlags } from './live-request.ts';
import { renderRehearsal, renderVerification } from './live-text.ts';
import { printable } from '../../compat/text/table.ts';
import { parseFileJson } from '../../migration/report/file-json.ts';

// The commands that compare both sides and repair what differs, and the rehearsal of a cutover.

export function registerComparisons(migrate: Command): void {
  registerVerify(migrate);
  registerRepair(migrate);
  registerRehearse(migrate);
  registerContested(migrate);
}

function registerVerify(migrate: Command): void {
  addClientFlags(
    migrate
      .command('verify')
      .summary('Compare every key of both sides, and the catalog')
      .description(
        'Reads every key below PREFIX (all by default) in Consul and in the gateways, and rereads what differs for up to 30 s.\n' +
          'Without PREFIX the catalog as well, while it is migrated: nodes, services and checks as clients see them.',
      )
      .argument('[prefix]', 'prefix of the keys')
      .addOption(textFlag('kind', 'kv|catalog', 'Keys alone, or the catalog alone.'))
      .addOption(jsonFlag()),
  )
    .addHelpText('after', '\nExit codes: 0 equal; 1 different, or could not be compared.')
    .action(async (prefix: string | undefined, flags: MigrateFlags & { readonly kind?: string }) => {
      const body = { prefix, kind: flags.kind };
      process.exitCode = await sendCommand<Verification>(
        flags,
        'Error comparing',
        'verify',
        body,
        renderVerification,
        isEqual,
      );
    });
}

function registerRepair(migrate: Command): void {
  addClientFlags(
    migrate
      .command('repair')
      .summary('Copy the keys that a report names from Consul again')
      .description(
        'Reads the keys that a report or a verification names from Consul again, and copies them. Nothing is written to\n' +
          'Consul. Hashed keys cannot be repaired: make the report with -reveal.',
      )
      .requiredOption('--from <file>', 'report.json, the JSON of `verify`, or samples as NDJSON')
      .addOption(jsonFlag()),
  ).action(async (flags: MigrateFlags & { readonly from: string }) => {
    const keys = readKeyNames(flags.from);
    if (!keys.ok) {
      console.error(keys.error);
      process.exitCode = 2;
      return;
    }
    process.exitCode = await sendCommand<{ readonly queued: number; readonly passedOver: number }>(
      flags,
      'Error repairing',
      'repair',
      { keys: keys.value },
      ({ queued, passedOver }) =>
        `${plural(queued, 'key is', 'keys are')} read again` +
        (passedOver === 0
          ? ''
          : `; ${plural(passedOver, 'is', 'are')} skipped: Consul does not own them, or they are not replicated`),
    );
  });
}

/** The names of keys in a file that `verify` or a report wrote, wherever they stand in it. */
function readKeyNames(file: string): Result<readonly string[], string> {
  let text: string;
  try {
    text = readFileSync(file, 'utf8');
  } catch (error) {
    return err(errorText(error));
  }
  const names = new Set<string>();
  const whole = parseFileJson(text);
  for (const part of whole.ok ? [whole] : linesOf(text)) {
    if (!part.ok)
      return err(`${file} holds no JSON that can be read: ${whole.ok ? part.error : whole.error}`);
    addKeyNames(part.value, names, 0);
  }
  return names.size === 0 ? err(`${file} names no keys`) : ok([...names]);
}

function* linesOf(text: string): Iterable<Result<unknown, string>> {
  for (const [line] of text.matchAll(/[^\n]+/g)) if (line.trim() !== '') yield parseFileJson(line);
}

/** Those files name their keys within a few levels. */
const depthMax = 100;

function addKeyNames(value: unknown, names: Set<string>, depth: number): void {
  if (typeof value !== 'object' || value === null || depth > depthMax) return;
  if (Array.isArray(value)) {
    for (const item of value) addKeyNames(item, names, depth + 1);
    return;
  }
  for (const [field, inner] of Object.entries(value)) {
    if (field === 'key' && typeof inner === 'string') names.add(inner);
    else if (field === 'keys' && Array.isArray(inner)) {
      for (const each of inner) if (typeof each === 'string') names.add(each);
    } else addKeyNames(inner, names, depth + 1);
  }
}

function registerRehearse(migrate: Command): void {
  addClientFlags(
    migrate
      .command('rehearse')
      .summary('Test a cutover and a rollback on keys of its own')
      .description(
        'Takes the prefix _gw/rehearsal/ to cutover and back, with the same code, and compares both sides each time.\n' +
          'Each cutover requires a rehearsal since the last cutover or rollback.',
      )
      .addOption(jsonFlag()),
  )
    .addHelpText('after', '\nExit codes: 0 it succeeded; 1 it failed.')
    .action(async (flags: MigrateFlags) => {
      const isDone = ({ ok: wentWell }: RehearsalReport): boolean => wentWell;
      process.exitCode = await sendCommand(
        flags,
        'Error rehearsing',
        'rehearse',
        {},
        renderRehearsal,
        isDone,
      );
    });
}

interface ContestedKey {
  readonly key: string;
  readonly why: string;
  readonly atMs: number;
}

function registerContested(migrate: Command): void {
  addClientFlags(
    migrate
      .command('contested')
      .summary('List contested keys: written at Consul after their cutover')
      .description(
        'Lists keys below PREFIX that were written directly at Consul after the cutover. Reverse replication leaves them\n' +
          'alone until you decide which value stays.',
      )
      .argument('[prefix]', 'prefix of the keys')
      .addOption(listFlag('keep-here', 'key', 'Overwrite this key at Consul with the value of the gateways.'))
      .addOption(
        listFlag(
          'keep-consul',
          'key',
          "Overwrite this key at the gateways with Consul's value, or delete it if Consul has.",
        ).conflicts('keepHere'),
      )
      .addOption(jsonFlag()),
  ).action(
    async (
      prefix: string | undefined,
      flags: MigrateFlags & Partial<Record<'keepHere' | 'keepConsul', readonly string[]>>,
    ) => {
      const keys = flags.keepHere ?? flags.keepConsul;
      const question = `quarantine?prefix=${encodeURIComponent(prefix ?? '')}`;
      process.exitCode =
        keys === undefined
          ? await showAnswer(flags, 'Error', question, renderContested)
          : await sendCommand(
              flags,
              'Error',
              'quarantine/drop',
              { keys, ...(flags.keepConsul && { fromConsul: true }) },
              () => 'They are replicated to Consul again.',
            );
    },
  );
}

function renderContested(keys: readonly ContestedKey[]): string {
  if (keys.length === 0) return 'None.';
  return keys
    .map(({ key, why, atMs }) => `${new Date(atMs).toISOString()}  ${why}  ${printable(key)}`)
    .join('\n');
}
