import { createWriteStream } from 'node:fs';
import { copyFromConsul } from '../../../migration/once/copy.ts';
import type { DeleteQuestion } from '../../../migration/once/copy-run.ts';
import type { Notice } from '../../../migration/once/notices.ts';
import { ConnectionError } from '../../../migration/consul/http/connection.ts';
import { HttpConsulReader } from '../../../migration/consul/read/http-consul-reader.ts';
import { enterpriseProblem } from '../../../migration/consul/cluster/source-traits.ts';
import { sourceIdentity } from '../../../migration/consul/cluster/cluster-id.ts';
import { HttpTarget } from '../../../migration/once/http-target.ts';
import { copyText, needsDecision } from '../../../migration/once/copy-text.ts';
import { bytes, count, shellWord, shownKey } from '../../../compat/text/format.ts';
import { errorText } from '../../../src/kernel/error-text.ts';
import type { ExitCode, Host } from '../host.ts';
import { openSides, readSettings, withTokenHint, type CommonFlags } from './settings.ts';
import { withoutGatewaysOwn } from '../../../migration/consul/read/without-gateways-own.ts';

export type CopyFlags = CommonFlags & {
  readonly dryRun?: boolean;
  readonly allowDeletes?: boolean;
  readonly startOver?: boolean;
  readonly sourceId?: string;
  readonly list?: string;
  readonly json?: boolean;
};

export async function copyCommand(flags: CopyFlags, host: Host): Promise<ExitCode> {
  const settings = readSettings(flags, host.env);
  if (!settings.ok) {
    host.complain(settings.error);
    return 2;
  }
  const sides = openSides(settings.value, host.clock, host.signal, (_side, text) => host.progress.line(text));
  const list = flags.list === undefined ? null : createWriteStream(flags.list, { flags: 'a' });
  list?.on('error', (error) => host.complain(`-list: ${error.message}`));
  const again = ['grapevine', ...withoutSecrets(host.args)].map(shellWord).join(' ');
  try {
    const source = withoutGatewaysOwn(new HttpConsulReader(sides.source));
    const target = new HttpTarget(sides.target);
    const sourceSelf = await source.self();
    const enterprise = await enterpriseProblem(sides.source);
    if (enterprise !== undefined) throw new ConnectionError('refused', enterprise);
    const sourceId = flags.sourceId ?? (await sourceIdentity(source, sourceSelf));
    const confirm = host.confirm;
    const summary = await copyFromConsul({
      source,
      target,
      sourceId,
      sourceSelf,
      tokenGiven: settings.value.source.token !== '',
      prefixes: settings.value.prefixes,
      kv: settings.value.kv,
      catalog: settings.value.catalog,
      dryRun: flags.dryRun === true,
      allowDeletes: flags.allowDeletes === true,
      startOver: flags.startOver === true,
      clock: host.clock,
      signal: host.signal,
      onNotice: (notice: Notice) => list?.write(`${JSON.stringify(notice)}\n`),
      onProgress: ({ phase, done, total, bytes: read }) =>
        host.progress.step({ phase: phase === 'kv' ? 'keys' : 'nodes', done, total, detail: bytes(read) }),
      ...(confirm === undefined
        ? {}
        : {
            askDeletes: (question: DeleteQuestion) => {
              host.progress.end();
              return confirm(deleteQuestion(question));
            },
          }),
    });
    host.progress.end();
    host.print(flags.json === true ? JSON.stringify(summary, null, 2) : copyText(summary, settings.value));
    if (summary.end === 'interrupted') {
      host.complain(`Interrupted. To resume: ${again}`);
      return 130;
    }
    if (flags.json !== true)
      host.print(
        nextStep(flags, settings.value.source.address, settings.value.target.address, needsDecision(summary)),
      );
    return needsDecision(summary) ? 1 : 0;
  } catch (error) {
    host.progress.end();
    if (error instanceof ConnectionError && error.kind === 'aborted') {
      host.complain(`Interrupted. To resume: ${again}`);
      return 130;
    }
    host.complain(withTokenHint(errorText(error), settings.value));
    host.complain(`What was copied so far stays. Fix the cause, and resume with: ${again}`);
    return 2;
  } finally {
    await new Promise<void>((resolve) => (list === null ? resolve() : list.end(resolve)));
    sides.close();
  }
}

function deleteQuestion(question: DeleteQuestion): string {
  const examples = question.examples.map(shownKey).join(', ');
  const where = question.where === '' ? 'the whole key space' : shownKey(question.where);
  return (
    `Consul no longer has ${count(question.deletes)} of the ${count(question.live)} entries held under ${where} ` +
    `(${examples}, …). Delete them at the gateway too?`
  );
}

function nextStep(flags: CopyFlags, from: string, to: string, undecided: boolean): string {
  const sides = `-from=${shellWord(from)} -to=${shellWord(to)}`;
  if (flags.dryRun === true) return `Next: the same command without -dry-run.`;
  if (undecided)
    return 'Next: decide on what was withheld or refused above, then run the same command again.';
  return `Next: grapevine migrate compare ${sides}`;
}

/** The arguments for a hint, with a placeholder for each token and password. */
function withoutSecrets(args: readonly string[]): readonly string[] {
  return args.map((arg, i) =>
    /^--?([a-z]+-)?token$/.test(args[i - 1] ?? '')
      ? 'TOKEN'
      : arg.replace(/^(--?([a-z]+-)?token=).+/s, '$1TOKEN').replace(/[^\s/=@]+:[^\s/]*@/, 'USER:PASSWORD@'),
  );
}
