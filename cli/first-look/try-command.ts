import { unrestricted } from '../../compat/acl/access-control.ts';
import type { MigrationQuestion } from '../../compat/routes/grapevine/migration-port.ts';
import { makeContact } from '../../migration/assess/contact.ts';
import { fetchedCommand, type FetchedFlags } from '../../migration/report/command.ts';
import type { Report } from '../../migration/report/model.ts';
import { enterpriseProblem } from '../../migration/consul/cluster/source-traits.ts';
import { plural } from '../../compat/text/format.ts';
import { startTrial, type Trial } from '../../daemon/gateway/trial.ts';
import type { ExitCode, Host } from '../migrate/host.ts';
import { reportHost } from '../migrate/report.ts';
import type { ConsulFlags } from '../migrate/source-flags.ts';
import { withReadOnlyConsul } from './read-only-consul.ts';
import type { StatusBody } from '../../migration/status.ts';

export type TryFlags = ConsulFlags &
  FetchedFlags & {
    readonly client?: string;
    readonly httpPort?: number;
    readonly for?: number;
    readonly reveal?: boolean;
  };

const lookEveryMs = 200;
const countEveryMs = 10_000;

export function tryCommand(flags: TryFlags, host: Host): Promise<ExitCode> {
  return withReadOnlyConsul(flags, host, async (consul) => {
    const { datacenter, lacking = [] } = await makeContact(consul);
    const enterprise = await enterpriseProblem(consul.withToken(consul.token));
    if (enterprise !== undefined) throw new Error(enterprise);
    const needed = lacking.filter(({ isEssential, resource }) => isEssential ?? resource === 'acl');
    if (needed.length > 0) {
      const rules = needed.map(({ rule }) => `\n  ${rule}`).join('');
      throw new Error(
        `The token may not read all that a gateway copies. Add these rules to its policy:${rules}`,
      );
    }
    const { source, requestsPerSecondMax, timeoutMs } = consul.settings;
    const { address, token, tls, authorization } = source;
    const trial = await startTrial({
      datacenter,
      source: { addresses: [address], token, tls, authorization, requestsPerSecondMax, timeoutMs },
      client: flags.client ?? '127.0.0.1',
      port: flags.httpPort ?? 8510,
      version: host.version,
    });
    try {
      return await compare(trial, flags, { ...host, signal: AbortSignal.any([host.signal, trial.failed]) });
    } finally {
      await trial.stop();
    }
  });
}

async function compare(trial: Trial, flags: TryFlags, host: Host): Promise<ExitCode> {
  const { clock, progress } = host;
  await untilCopied(trial, host);
  progress.end();
  trial.failed.throwIfAborted();
  if (host.signal.aborted) return 130;
  progress.line(
    `Comparing reads at ${trial.url}. Point a client at it:\n\n  export CONSUL_HTTP_ADDR=${trial.url}\n\n` +
      "Clients get Consul's responses, and their writes go to Consul. Point them back before you press Ctrl-C for the report.",
  );
  const ended = AbortSignal.any([
    host.signal,
    ...(flags.for === undefined ? [] : [AbortSignal.timeout(Math.max(0, Math.ceil(flags.for)))]),
  ]);
  for (let shown = 0; ;) {
    await clock.sleep(countEveryMs, ended);
    if (ended.aborted) break;
    const { compared, persistent } = (await ask<Report>(trial, 'report')).totals;
    if (compared > shown)
      progress.line(`${plural(compared, 'read')} compared, ${plural(persistent, 'lasting difference')}`);
    shown = compared;
  }
  trial.failed.throwIfAborted();
  const { open = 0 } = (await ask<Report>(trial, 'report')).totals;
  if (open > 0)
    progress.line(`Checking ${plural(open, 'difference')} again, to see whether it lasts: up to 40 s.`);
  const report = await ask<Report>(trial, 'report', { settle: '40s', reveal: String(flags.reveal === true) });
  if ((await fetchedCommand(JSON.stringify(report, null, 2), flags, reportHost)) !== 0) return 2;
  return report.verdict.result === 'different' ? 1 : 0;
}

/** Shows the progress of the initial copy, and why it does not go on. */
async function untilCopied(trial: Trial, { signal, clock, progress }: Host): Promise<void> {
  const said = new Set<string>();
  while (!signal.aborted) {
    const { rules = [], parts } = (await ask<StatusBody>(trial, 'status')).gateways[0]?.status ?? {};
    if (rules.length === 2 && rules.every(({ phase }) => phase === 'shadow')) return;
    const keys = rules.find(({ kind }) => kind === 'kv')?.tail;
    if (keys?.itemsTotal)
      progress.step({ phase: 'copying keys', done: keys.items, total: keys.itemsTotal, detail: '' });
    for (const problem of [parts?.founding?.problem, ...rules.map(({ tail }) => tail?.problem)]) {
      if (!problem || said.has(problem)) continue;
      said.add(problem);
      progress.line(`The initial copy waits: ${problem}`);
    }
    await clock.sleep(lookEveryMs, signal);
  }
}

// oxlint-disable-next-line no-unnecessary-type-parameters -- the gateway is trusted to respond in this form
async function ask<T>(
  trial: Trial,
  what: MigrationQuestion,
  query: Readonly<Record<string, string>> = {},
): Promise<T> {
  const { status, body } = await trial.migration.ask(what, query, unrestricted);
  if (status !== 200) throw new Error(`the trial gateway has no ${what}: ${String(body)}`);
  return body as T;
}
