import type { Command } from 'commander';
import { subjectsOf, subjectText, type RuleAt } from '../../../migration/operators/run-steps.ts';
import { systemClock } from '../../../migration/ports/clock.ts';
import { plural } from '../../../compat/cli/terminal/format.ts';
import { authorityOf } from '../../../src/state/migration/phases.ts';
import { addClientFlags } from '../../../compat/cli/shared/client-flags.ts';
import { CommandFailure } from '../../../compat/cli/shared/failure.ts';
import { boolFlag, listFlag, textFlag } from '../../../compat/cli/shared/flags.ts';
import { runOn } from './run-on.ts';
import { runSteps, type StepRunner, type StepFlags } from './step-runner.ts';

interface FinishFlags extends StepFlags {
  readonly from?: string;
  readonly fromTokenFile?: string;
}

/** The parts of `GET /v1/grapevine/migration/status` that tell what still needs Consul. */
interface Status {
  readonly source: { readonly acl?: string; readonly servers?: readonly string[] } | null;
  readonly ownAcls?: boolean;
  readonly rules: readonly (RuleAt & {
    readonly rehearsal?: boolean;
    readonly overridden: readonly string[];
  })[];
  readonly gateways: readonly {
    readonly name: string;
    readonly status: { readonly parts?: { readonly sessions?: { readonly paired: number } } } | null;
  }[];
}

/** Sessions move within a second or two of the last step. */
const sessionsMsMax = 30_000;
const pollMs = 250;

/** The gates of `final` that name something which goes on depending on Consul. */
const dependents: ReadonlySet<string> = new Set([
  'all-keys-copied',
  'no-client-agents',
  'no-service-mesh',
  'no-other-datacenters',
]);

export function registerFinish(migrate: Command): void {
  addClientFlags(
    migrate
      .command('finish')
      .summary('End a migration, so that Consul can be turned off')
      .description(
        'Takes all keys and the catalog from cutover to final, imports the ACLs, waits until the sessions have moved, and\n' +
          "removes Consul's servers from the catalog. It checks everything first, and then asks. You can run it again.",
      )
      .addOption(textFlag('from', 'address', 'A server of Consul. Required if Consul has ACLs.'))
      .addOption(
        textFlag(
          'from-token-file',
          'file',
          'A token with acl:write at Consul. Default: that of this command.',
        ),
      )
      .addOption(boolFlag('yes', 'Do not ask.'))
      .addOption(boolFlag('json', 'Print the steps that were made as JSON, and the progress on stderr.'))
      .addOption(listFlag('skip', 'gate', 'Continue although this gate is not green. Needs -reason.'))
      .addOption(
        listFlag('without', 'gateway', 'Do not wait for this gateway, which is down. Needs -reason.'),
      )
      .addOption(textFlag('reason', 'text', 'Why. Kept with each rule.')),
  )
    .addHelpText(
      'after',
      '\nExit codes: 0 Consul can be turned off; 1 it cannot yet, and the output says why; 2 usage.',
    )
    .action((flags: FinishFlags) => runSteps(flags, (runner) => finish(runner, flags)));
}

async function finish(runner: StepRunner, flags: FinishFlags): Promise<void> {
  const readStatus = (): Promise<Status> => runner.ask<Status>('GET', 'status');
  const before = await readStatus();
  const rules = before.rules.filter(({ rehearsal }) => rehearsal !== true);
  if (rules.length === 0)
    throw new CommandFailure('Nothing is being migrated: the gateways have no migration.source');
  const early = rules.find(({ phase }) => authorityOf(phase) === 'source');
  if (early !== undefined) {
    throw new CommandFailure(
      `Not cut over yet: ${subjectText(early)}, in ${early.phase}. Run "grapevine migrate run -to cutover" first`,
    );
  }
  const hasAcls = before.ownAcls !== true && before.source?.acl !== 'off';
  for (const rule of rules.filter(({ phase }) => phase === 'cutover')) {
    await runner.untilGreen({ ...rule, phase: 'final' });
  }
  if (hasAcls) await importAcls(runner, flags, true);

  const subjects = subjectsOf(rules, [], undefined);
  if (hasAcls || rules.some(({ phase }) => phase !== 'final')) await runner.confirm('final', subjects);
  await runner.all(subjects, 'final');
  if (hasAcls) await importAcls(runner, flags, false);
  const after = await untilSessionsMoved(readStatus);
  await removeServers(runner, after.source?.servers ?? []);

  const skipped = new Set(
    after.rules.flatMap(({ overridden }) => overridden).filter((name) => dependents.has(name)),
  );
  if (skipped.size > 0) {
    throw new CommandFailure(
      `The gateways no longer need Consul, but you skipped ${[...skipped].join(', ')}. What these gates named is lost when ` +
        'Consul stops: "grapevine migrate plan" lists it',
    );
  }
  if (before.source?.acl === 'allow' || before.source?.acl === 'deny') {
    runner.say(
      'Delete the migration token now: it was imported with all other tokens, and may still write everything. ' +
        '"grapevine acl token list" shows its accessor, and "grapevine acl token delete -accessor-id ID" deletes it.',
    );
  }
  // A secondary's Consul asks its primary about tokens.
  const isFederated =
    hasAcls && (await runner.ask<readonly string[]>('GET', '/v1/catalog/datacenters')).length > 1;
  runner.say(
    `Consul can be turned off${isFederated ? ' once "grapevine migrate finish" has run in all datacenters' : ''}.`,
  );
}

async function importAcls(runner: StepRunner, flags: FinishFlags, dryRun: boolean): Promise<void> {
  const { from, fromTokenFile, httpAddr, token, tokenFile, caFile, skip = [] } = flags;
  if (from === undefined)
    throw new CommandFailure('Consul has ACLs, which must be imported: name one of its servers with -from');
  const { aclCommand } = await import('./once/acl-command.ts');
  const { skippableGates } = await import('../../../migration/once/acl-gates.ts');
  const given = {
    from,
    to: httpAddr,
    token,
    fromTokenFile: fromTokenFile ?? tokenFile,
    caFile,
    toCaFile: caFile,
  };
  const set = Object.fromEntries(Object.entries(given).filter(([, value]) => value !== undefined));
  await runOn((host) =>
    aclCommand(
      { ...set, dryRun, skip: skip.filter((name) => skippableGates.includes(name)) },
      { ...host, print: (text) => runner.say(text) },
    ),
  );
  // With 1 the command has named what it leaves out, and imports the rest.
  const isRefused = process.exitCode === 2;
  process.exitCode = 0;
  if (isRefused)
    throw new CommandFailure('Stopped: the ACLs cannot be imported. Fix that and run this command again');
}

async function untilSessionsMoved(readStatus: () => Promise<Status>): Promise<Status> {
  for (const dueMs = performance.now() + sessionsMsMax; ; await systemClock.sleep(pollMs)) {
    const status = await readStatus();
    const left = status.gateways.flatMap(({ name, status: own }) => {
      const paired = own?.parts?.sessions?.paired ?? 0;
      if (own === null) return [`${name} does not respond`];
      return paired > 0 ? [`${name} has ${plural(paired, 'session')} of Consul`] : [];
    });
    if (left.length === 0) return status;
    if (performance.now() > dueMs) {
      throw new CommandFailure(
        `Sessions may still need Consul: ${left.join('; ')}. The gateways' logs say why. Run this command again`,
      );
    }
  }
}

/** A server's node goes only if nothing else is registered on it. */
async function removeServers(runner: StepRunner, ids: readonly string[]): Promise<void> {
  const nodes = await runner.ask<readonly { readonly ID: string; readonly Node: string }[]>(
    'GET',
    '/v1/catalog/nodes?consistent',
  );
  for (const { Node } of nodes.filter(({ ID }) => ids.includes(ID))) {
    const node = await runner.ask<{ readonly Services: object } | null>(
      'GET',
      `/v1/catalog/node/${encodeURIComponent(Node)}?consistent`,
    );
    const others = Object.keys(node?.Services ?? {});
    await runner.ask(
      'PUT',
      '/v1/catalog/deregister',
      others.length === 0 ? { Node } : { Node, ServiceID: 'consul' },
    );
    runner.say(
      others.length === 0
        ? `Removed Consul's server ${Node} from the catalog`
        : `Warning: the node of Consul's server ${Node} stays, because it has ${others.join(', ')}. Nobody updates their health now`,
    );
  }
}
