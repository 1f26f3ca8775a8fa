import { randomBytes, randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { basename } from 'node:path';
import { ConnectionError } from '../../../migration/consul/http/connection.ts';
import { HttpConsulReader } from '../../../migration/consul/read/http-consul-reader.ts';
import { count, shellWord } from '../../../compat/text/format.ts';
import { filteredHint } from '../../../compat/text/hints.ts';
import { errorText } from '../../../src/kernel/error-text.ts';
import type { ExitCode, Host } from '../host.ts';
import { openSides, parseDelays, readSettings, withTokenHint, type CommonFlags } from './settings.ts';
import { replaceFile } from '../../../migration/report/files/replace-file.ts';
import { Redactor } from '../../../migration/report/rules/redactor.ts';
import { compareText } from '../../../migration/report/compare/compare-text.ts';
import { Sweep } from '../../../migration/report/compare/sweep.ts';
import { sweepReport, type SweepReport } from '../../../migration/report/compare/sweep-report.ts';
import { fleetNodes, ownCopyOf } from '../../../migration/report/compare/own-copy.ts';
import { withoutGatewaysOwn } from '../../../migration/consul/read/without-gateways-own.ts';

export type CompareFlags = CommonFlags & {
  readonly out?: string;
  readonly recheck?: string;
  readonly reveal?: boolean;
  readonly secretFile?: string;
  readonly json?: boolean;
};

export async function compareCommand(flags: CompareFlags, host: Host): Promise<ExitCode> {
  const settings = readSettings(flags, host.env);
  const delays = parseDelays(flags.recheck ?? '1s,5s,30s');
  if (!settings.ok || !delays.ok) {
    host.complain(settings.ok ? (delays.ok ? '' : delays.error) : settings.error);
    return 2;
  }
  const retries = { source: 0, target: 0 };
  const sides = openSides(settings.value, host.clock, host.signal, (side, text) => {
    retries[side] += 1;
    host.progress.line(text);
  });
  const out = flags.out ?? './report.json';
  try {
    const redactor = redactorOf(flags);
    const copy = await ownCopyOf(sides.target, settings.value);
    if (copy.warning !== undefined) host.complain(copy.warning);
    const consul = new HttpConsulReader(sides.source);
    const nodes = settings.value.catalog ? await fleetNodes(copy, sides.source) : new Set(copy.gateways);
    const own = { nodes };
    const source = withoutGatewaysOwn(consul, own);
    const target = withoutGatewaysOwn(new HttpConsulReader(copy.requester), own);
    const [sourceSelf, targetSelf] = await Promise.all([source.self(), target.self()]);
    for (const [self, token, givenBy] of [
      [sourceSelf, settings.value.source.token, '-token, -from-token-file or CONSUL_HTTP_TOKEN'],
      [targetSelf, settings.value.target.token, '-to-token or GRAPEVINE_HTTP_TOKEN'],
    ] as const) {
      if (self.aclsEnabled && token === '')
        host.complain(`Hint: ${filteredHint({ isSent: false, givenBy })}.`);
    }
    const startedAtMs = host.clock.fleetMs();
    const { prefixes, kv, catalog } = settings.value;
    const sweep = new Sweep({
      source,
      target,
      targetNode: targetSelf.nodeName,
      prefixes,
      kv,
      catalog,
      recheckDelaysMs: delays.value,
      reveal: redactor.mode === 'revealed',
      clock: host.clock,
      signal: host.signal,
      onProgress: ({ phase, done, total, differing }) => {
        const detail = differing === 0 ? '' : `${count(differing)} to check again`;
        host.progress.step({ phase: phase === 'recheck' ? 'again' : 'compared', done, total, detail });
      },
    });
    const result = await sweep.run();
    const report = sweepReport({
      id: randomUUID(),
      startedAtMs,
      finishedAtMs: host.clock.fleetMs(),
      toolVersion: host.version,
      source: { address: source.address, self: sourceSelf },
      target: { address: target.address, self: targetSelf },
      prefixes,
      kv,
      catalog,
      recheckDelaysMs: delays.value,
      redactor,
      retries,
      result,
    });
    await replaceFile(out, `${JSON.stringify(report, null, 2)}\n`);
    host.progress.end();
    const next = nextCommand(report, settings.value.source.address, settings.value.target.address);
    host.print(flags.json === true ? JSON.stringify(report, null, 2) : compareText(report, out, next));
    return report.verdict.result === 'equal' ? 0 : 1;
  } catch (error) {
    host.progress.end();
    if (error instanceof ConnectionError && error.kind === 'aborted') {
      host.complain('Interrupted: no report was written, because half a comparison says nothing.');
      return 130;
    }
    host.complain(withTokenHint(errorText(error), settings.value));
    return 2;
  } finally {
    sides.close();
  }
}

function redactorOf({ reveal, secretFile }: CompareFlags): Redactor {
  const mode = reveal === true ? 'revealed' : 'redacted';
  return secretFile === undefined
    ? new Redactor(mode, 'per-run', randomBytes(32))
    : new Redactor(mode, basename(secretFile), readFileSync(secretFile));
}

function nextCommand(report: SweepReport, from: string, to: string): string {
  const sides = `-from=${shellWord(from)} -to=${shellWord(to)}`;
  const { totals, verdict } = report;
  if (verdict.result === 'equal')
    return 'point clients at the gateway, and compare again while Consul still changes';
  if (verdict.result === 'unknown')
    return `grapevine migrate compare ${sides}   (with a token that sees all, or when less changes)`;
  if (totals.byKind.session === totals.persistent)
    return 'release these locks at Consul, then copy and compare again';
  if (totals.byKind.extra === totals.persistent)
    return `grapevine migrate compare ${sides} -reveal   (shows what only the gateway has)`;
  return `grapevine migrate copy ${sides}   then compare again`;
}
