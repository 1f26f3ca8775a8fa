import { CommandFailure } from '../../compat/client/failure.ts';
import { plural } from '../../compat/text/format.ts';
import { authorityOf } from '../../src/state/migration/phases.ts';
import type { StatusBody } from '../status.ts';
import { finishAdvice } from './finish-advice.ts';
import { subjectsOf, subjectText } from './run-steps.ts';
import type { StepRunner } from './step-runner.ts';
import { systemClock } from '../../src/io/host/clock.ts';
import { lastingSkips } from '../ports/is-over.ts';
import { grpcUsersText } from '../consul/rules/helm-chart.ts';

/** Sessions move within a second or two of the last step. */
const sessionsMsMax = 30_000;
const pollMs = 250;

/**
 * `migrate finish`: checks everything, asks the operator, and then imports the ACLs, takes all rules to `final`, waits for the
 * sessions, and removes Consul's servers from the catalog. The import comes first, so that its failure leaves the rollback possible.
 * Each part skips what is done, so the command can be repeated. Resolves only if this datacenter no longer needs Consul.
 *
 * `importAcls` resolves to the changes that were made directly at Consul during the import.
 */
export async function finish(
  runner: StepRunner,
  importAcls: (dryRun: boolean) => Promise<readonly string[]>,
): Promise<void> {
  const before = await runner.status();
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
  const steps = rules
    .filter(({ phase }) => phase === 'cutover')
    .map((rule) => ({ ...rule, phase: 'final' }) as const);
  const judgeGates = async (): Promise<void> => {
    for (const step of steps) await runner.untilGreen(step, steps);
  };
  // The gates of the steps may wait for minutes, so those of the import come first. A refusal names both.
  if (hasAcls)
    await importAcls(true).catch(async (error: unknown) => {
      if (!(error instanceof CommandFailure) || error.exitCode !== 1) throw error;
      throw new CommandFailure([...(await runner.refusalsOf(steps)), error.message].join('\n'));
    });
  await judgeGates();

  if (before.gateways.some(({ status }) => status?.parts?.server?.container === 'kubernetes'))
    runner.say(`Warning: ${grpcUsersText}.`);
  const subjects = subjectsOf(rules, [], undefined);
  if (hasAcls || rules.some(({ phase }) => phase !== 'final')) await runner.confirm('final', subjects);
  // The question may have waited for hours, and the import ends the rollback.
  if (hasAcls) await judgeGates();
  const missed = hasAcls ? await importAcls(false) : [];
  await runner.all(subjects, 'final');
  const after = await untilSessionsMoved(runner);
  await removeServers(runner, after);

  if (missed.length > 0) {
    throw new CommandFailure(
      `The gateways no longer need Consul, but their ACLs lack what was changed directly at Consul during the import: ${missed.join('; ')}. ` +
        'Repeat those changes at a gateway, and run this command again',
    );
  }
  const skipped = lastingSkips(after.rules);
  if (skipped.length > 0) {
    throw new CommandFailure(
      `The gateways no longer need Consul, but you skipped ${skipped.join(', ')}. What these gates named is lost when ` +
        'Consul stops: "grapevine migrate plan" lists it',
    );
  }
  const hadAcls = before.source?.acl === 'allow' || before.source?.acl === 'deny';
  for (const advice of await finishAdvice(runner, hadAcls, after)) runner.say(advice);
}

async function untilSessionsMoved(runner: StepRunner): Promise<StatusBody> {
  for (const dueMs = performance.now() + sessionsMsMax; ; await systemClock.sleep(pollMs)) {
    const status = await runner.status();
    const left = status.gateways.flatMap((each) => sessionsProblem(each) ?? []);
    if (left.length === 0) return status;
    if (performance.now() > dueMs) {
      throw new CommandFailure(
        `Sessions may still need Consul: ${left.join('; ')}. The gateways' logs say why. Run this command again`,
      );
    }
  }
}

/** Why sessions at a gateway may still need Consul. Only a gateway with `migration.source` counts them. */
export function sessionsProblem({
  name,
  status,
}: {
  readonly name: string;
  readonly status: {
    readonly hasSource?: boolean | undefined;
    readonly parts?: { readonly sessions?: { readonly paired?: number | undefined } | undefined } | undefined;
  } | null;
}): string | undefined {
  if (status === null) return `${name} does not respond`;
  const paired = status.parts?.sessions?.paired;
  if (paired === undefined) return status.hasSource ? `${name} does not report its sessions` : undefined;
  return paired > 0 ? `${name} has ${plural(paired, 'session')} of Consul` : undefined;
}

/** A server's node goes only if nothing else is registered on it. */
async function removeServers(runner: StepRunner, { source, gateways }: StatusBody): Promise<void> {
  const ids = source?.servers ?? [];
  const nodes = await runner.ask<readonly { readonly ID: string; readonly Node: string }[]>(
    'GET',
    '/v1/catalog/nodes?consistent',
  );
  for (const { Node } of nodes.filter(({ ID }) => ids.includes(ID))) {
    // The gateway of a swapped server has that node.
    if (gateways.some(({ name }) => name === Node)) continue;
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
