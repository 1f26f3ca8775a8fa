import { createReadStream } from 'node:fs';
import { stat, writeFile } from 'node:fs/promises';
import { decodeText } from '../../compat/text/decode-text.ts';
import type { Result } from '../../src/kernel/result.ts';
import { compareReports, windowsOf } from './diff.ts';
import { evaluateGates } from './gate-table.ts';
import { gatesState } from './gates.ts';
import { diffHtml } from './html/page.ts';
import { reportHtml } from './html/report-html.ts';
import { comparisonJunit, gatesJunit } from './junit.ts';
import type { Report } from './model.ts';
import { parseReport, parseThresholds, reportLengthMax } from './parse.ts';
import { comparisonText, gatesText, reportText } from './report-text.ts';
import { samplesText } from './samples.ts';
import { defaultThresholds, type Thresholds } from './thresholds.ts';
import { Chunks } from '../../src/kernel/chunks.ts';

// The commands of `grapevine report`. They need nothing but the files, so they run on any machine.

export type ReportExitCode = 0 | 1 | 2 | 3 | 4;

export type ReportHost = {
  readonly print: (text: string) => void;
  readonly complain: (text: string) => void;
  readonly wallMs: () => number;
  readonly stdin: () => AsyncIterable<Uint8Array>;
};

export type ShowFlags = { readonly json?: boolean; readonly samples?: string };
export type HtmlFlags = { readonly out?: string };
export type FetchedFlags = { readonly json?: boolean; readonly html?: string };
export type GateFlags = { readonly thresholds?: string; readonly junit?: string; readonly json?: boolean };
export type DiffFlags = GateFlags & { readonly force?: boolean; readonly html?: string };

export function showCommand(path: string, flags: ShowFlags, host: ReportHost): Promise<ReportExitCode> {
  return guarded(host, async () => {
    const report = await open(path, host);
    if (flags.samples !== undefined) await write(flags.samples, samplesText(report), report);
    host.print(flags.json === true ? JSON.stringify(report, null, 2) : reportText(report));
    return 0;
  });
}

/** Shows a report that a gateway responded with, as `migrate report` does. */
export function fetchedCommand(text: string, flags: FetchedFlags, host: ReportHost): Promise<ReportExitCode> {
  return guarded(host, async () => {
    const report = parsed("the gateway's response", text, parseReport);
    if (flags.html !== undefined) await write(flags.html, reportHtml(report), report);
    // The text keeps the fields of a later release, which parsing drops.
    host.print(flags.json === true ? text.trimEnd() : reportText(report));
    if (flags.html !== undefined && flags.json !== true) host.print(`  The page is ${flags.html}`);
    return 0;
  });
}

export function htmlCommand(path: string, flags: HtmlFlags, host: ReportHost): Promise<ReportExitCode> {
  return guarded(host, async () => {
    const report = await open(path, host);
    const out = flags.out ?? (path === '-' ? 'report.html' : `${path.replace(/\.json$/i, '')}.html`);
    await write(out, reportHtml(report), report);
    host.print(`${out} (open it in a browser; it needs nothing else)`);
    return 0;
  });
}

/** Exit codes: 0 all gates are green, 1 one is red, 4 none is red and one is unknown. */
export function gateCommand(path: string, flags: GateFlags, host: ReportHost): Promise<ReportExitCode> {
  return guarded(host, async () => {
    const [report, thresholds] = [await open(path, host), await thresholdsOf(flags)];
    const gates = evaluateGates(report, thresholds, host.wallMs());
    if (flags.junit !== undefined)
      await write(flags.junit, gatesJunit(gates, `report gate ${report.run.id}`), report);
    const state = gatesState(gates);
    host.print(flags.json === true ? JSON.stringify({ state, gates }, null, 2) : gatesText(report, gates));
    return state === 'green' ? 0 : state === 'red' ? 1 : 4;
  });
}

/** Exit codes: 0 no regression, 1 regression, 3 not comparable, 4 too little data. */
export function diffCommand(
  pathA: string,
  pathB: string,
  flags: DiffFlags,
  host: ReportHost,
): Promise<ReportExitCode> {
  return guarded(host, async () => {
    const [a, b] = [await open(pathA, host), await open(pathB, host)];
    const comparison = compareReports(a, b, await thresholdsOf(flags), { force: flags.force === true });
    const revealed = a.run.redaction.mode === 'revealed' ? a : b;
    if (flags.junit !== undefined) await write(flags.junit, comparisonJunit(comparison), revealed);
    if (flags.html !== undefined) await write(flags.html, diffHtml(comparison, ...windowsOf(a, b)), revealed);
    host.print(flags.json === true ? JSON.stringify(comparison, null, 2) : comparisonText(comparison));
    return comparison.exitCode;
  });
}

class UnreadableError extends Error {}

/** Returns 2 for a file that cannot be read or written, with one line that says which and why. */
async function guarded(host: ReportHost, command: () => Promise<ReportExitCode>): Promise<ReportExitCode> {
  try {
    return await command();
  } catch (error) {
    const isExpected = error instanceof UnreadableError || (error instanceof Error && 'code' in error);
    if (!isExpected) throw error;
    host.complain(error.message);
    return 2;
  }
}

async function open(path: string, host: ReportHost): Promise<Report> {
  return parsed(path === '-' ? 'standard input' : path, await textOf(path, host), parseReport);
}

async function thresholdsOf(flags: GateFlags): Promise<Thresholds> {
  if (flags.thresholds === undefined) return defaultThresholds;
  return parsed(flags.thresholds, await readText(flags.thresholds), parseThresholds);
}

async function textOf(path: string, host: ReportHost): Promise<string> {
  if (path === '-') return readText('standard input', host.stdin());
  const { size } = await stat(path).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENOENT') throw error;
    throw new UnreadableError(
      `Cannot read ${path}: no such file or directory. \`grapevine migrate report -json\` prints a report to save`,
    );
  });
  if (size > reportLengthMax)
    throw new UnreadableError(`${path}: it is ${size} bytes long, which no report is`);
  return readText(path);
}

/** A pipe or a device has no size, so the limit is checked while it is read. */
async function readText(
  path: string,
  stream: AsyncIterable<Uint8Array> = createReadStream(path),
): Promise<string> {
  const chunks = new Chunks();
  try {
    for await (const chunk of stream) {
      chunks.push(chunk);
      if (chunks.bytes > reportLengthMax)
        throw new UnreadableError(`${path}: it is longer than ${reportLengthMax} bytes, which no report is`);
    }
  } catch (error) {
    // Node's message for a directory lacks the path.
    const isDirectory = (error as NodeJS.ErrnoException).code === 'EISDIR';
    throw isDirectory ? new UnreadableError(`Cannot read ${path}: it is a directory`) : error;
  }
  const { text, isValid } = decodeText(Buffer.concat(chunks.take()));
  if (!isValid) throw new UnreadableError(`${path}: its encoding is neither UTF-8 nor UTF-16`);
  return text;
}

function parsed<T>(path: string, text: string, parse: (text: string) => Result<T, string>): T {
  const result = parse(text);
  if (!result.ok) throw new UnreadableError(`${path}: ${result.error}`);
  return result.value;
}

/** A file that shows keys and values in clear may be read by its owner alone. */
async function write(path: string, text: string, of: Report): Promise<void> {
  await writeFile(path, text, { mode: of.run.redaction.mode === 'revealed' ? 0o600 : 0o644 });
}
