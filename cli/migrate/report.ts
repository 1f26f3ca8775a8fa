import type { Command } from 'commander';
import { withFileProblemsInWords } from '../../compat/client/file-problem.ts';
import { terminalText } from '../../compat/text/format.ts';
import type {
  DiffFlags,
  GateFlags,
  HtmlFlags,
  ReportHost,
  ShowFlags,
} from '../../migration/report/command.ts';
import { boolFlag, textFlag } from '../../compat/client/flags.ts';

export function registerReport(program: Command): void {
  const report = program
    .command('report')
    .summary('Read, compare and judge read-consistency reports')
    .description(
      'Works on report files alone (readconsistency/1), on any machine: those of `migrate report -json` and of\n' +
        '`migrate compare`. FILE may be - for standard input.',
    )
    .usage('<command> [flags]');
  registerShow(report);
  registerHtml(report);
  registerDiff(report);
  registerGate(report);
}

function registerShow(report: Command): void {
  report
    .command('show')
    .summary('Print the verdict and its evidence')
    .description(
      'Prints a report: whether the next step may be taken, what clients would notice, which keys, and what to do.',
    )
    .argument('<file>', 'the report')
    .addOption(
      textFlag('samples', 'file', 'Also write the single differences there, one JSON object a line.'),
    )
    .addOption(boolFlag('json', 'Print the report as JSON, as it was understood.'))
    .addHelpText('after', '\nExit codes: 0 shown; 2 usage, I/O, or not a report.')
    .action(async (file: string, flags: ShowFlags) => {
      const { showCommand } = await import('../../migration/report/command.ts');
      process.exitCode = await showCommand(file, flags, reportHost);
    });
}

function registerHtml(report: Command): void {
  report
    .command('html')
    .summary('Write a report as one HTML page')
    .description('Writes a report as one HTML file with its plots. It needs no network and no other file.')
    .argument('<file>', 'the report')
    .addOption(textFlag('out', 'file', 'Where the page goes. Default: FILE with .html.'))
    .addHelpText('after', '\nExit codes: 0 written; 2 usage, I/O, or not a report.')
    .action(async (file: string, flags: HtmlFlags) => {
      const { htmlCommand } = await import('../../migration/report/command.ts');
      process.exitCode = await htmlCommand(file, flags, reportHost);
    });
}

function registerDiff(report: Command): void {
  report
    .command('diff')
    .summary('Show what changed from one report to another')
    .description(
      'Compares two windows; where one report contains the other, the shorter one with the rest of the longer one.\n' +
        'A new lasting difference is always worse. Every other metric is better, same, worse or unknown by its interval.',
    )
    .argument('<a>', 'the report before')
    .argument('<b>', 'the report after')
    .addOption(boolFlag('force', 'Compare what is not comparable; the result is stamped.'))
    .addOption(textFlag('html', 'file', 'Write a page there, with the curves of both over each other.'))
    .addOption(thresholdsFlag())
    .addOption(textFlag('junit', 'file', 'Write the result there as JUnit XML.'))
    .addOption(boolFlag('json', 'Print the result as JSON.'))
    .addHelpText(
      'after',
      `
A rate is better or worse if its change is significant and at least rateEffectMin (10 ppm). A share needs shareEffectMin
(0.5 %), and a quantile both quantileTolerance (15 %) and quantileEffectMsMin (2 ms). Between two phases the gateways'
latency is not compared, because local-reads also times whole requests, and shadow only the lookup. The share of stale
reads is worse if it has surely risen by half; in local-reads only reads that were 50 ms behind count. Staleness and the time until changes reach a
gateway are worse from 100 ms on, if they have doubled. A cutover may add the round trip to the new owner. Times
may rise as much as the reads of both Consul and the gateways have slowed down.

A harmful response is worse if its rate rises significantly, and by the least rise. If the first window had hardly any
requests of that kind, the last column applies.
  harm      responses                                     least rise      without a baseline
  failed    5xx, 413, 429, SERVFAIL; 409 except for txn   rateEffectMin   surely more than 1 % fail
  refused   other 4xx but 401, 404 and 409; REFUSED;      5 % of all      most are refused
            a name that the DNS token may not read
  slow      100 ms, and twice as long as before           5 % of all      5 % take 800 ms
  NXDOMAIN  any other unknown name                        50 % of all     no name resolves

These figures are worse if they have tripled, and have risen by at least:
  1     gateways without evidence, rules with a problem, failed probes, bypassing writes, calls of refused endpoints,
        errors in reports up to release 0.4
  50 ms the median latency of Consul
  2 s   the replication lag (p99)
  5 %   the share of reads that differed briefly
  25 %  the share of distinct requests that were not compared

The result is unknown if:
  a report has fewer than comparisonsMin (1000) comparisons or, across a cutover, responses
  a figure or gate was known before and is not now, or is high now and was not measured before
  a figure has risen by its least amount and by half, but has not tripled
  clients met failures, but too few to compare the rates
  a gate stays red with another figure, which no other metric judges
  the gate age, complete, rehearsed, sweep or window is no longer green
  far fewer clients or keys were compared

Examples:
  $ grapevine report diff monday.json tuesday.json
  $ grapevine report diff -thresholds=limits.json -junit=diff.xml -html=diff.html base.json new.json

Exit codes: 0 no regression; 1 regression; 2 usage or I/O; 3 not comparable; 4 too little data.`,
    )
    .action(async (a: string, b: string, flags: DiffFlags) => {
      const { diffCommand } = await import('../../migration/report/command.ts');
      process.exitCode = await diffCommand(a, b, flags, reportHost);
    });
}

function registerGate(report: Command): void {
  report
    .command('gate')
    .summary('Check whether a report allows a cutover')
    .description(
      'Checks a report against thresholds, as `migrate phase` does before a cutover. What is unknown does not pass.',
    )
    .argument('<file>', 'the report')
    .addOption(thresholdsFlag())
    .addOption(textFlag('junit', 'file', 'Write the gates there as JUnit XML.'))
    .addOption(boolFlag('json', 'Print the gates as JSON.'))
    .addHelpText('after', '\nExit codes: 0 all green; 1 red; 2 usage or I/O; 4 none red, some unknown.')
    .action(async (file: string, flags: GateFlags) => {
      const { gateCommand } = await import('../../migration/report/command.ts');
      process.exitCode = await gateCommand(file, flags, reportHost);
    });
}

function thresholdsFlag() {
  return textFlag(
    'thresholds',
    'file',
    'Limits as JSON. docs/report-schema/readconsistency-thresholds-1.schema.json has their names and defaults.',
  );
}

export const reportHost: ReportHost = {
  print: (line) => console.log(terminalText(line)),
  complain: (line) => console.error(terminalText(withFileProblemsInWords(line))),
  wallMs: () => Date.now(),
  stdin: () => process.stdin,
};
