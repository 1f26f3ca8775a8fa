import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { expect } from '@jest/globals';
import type { Report } from '../../../migration/report/model.ts';
import { total } from '../../../migration/report/responses.ts';
import { defaultThresholds } from '../../../migration/report/thresholds.ts';
import { must } from '../../../src/kernel/assert.ts';
import { type CommandResult, projectRoot, runCommand } from '../../support/agent-process.ts';
import type { FleetClient } from '../../support/fleet-client.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { isPatient } from '../../support/patience.ts';
import { eventually } from '../../support/reference/fleet.ts';

type Moment = 'before-swaps' | 'before-cutover' | 'after-cutover' | 'after-failure';

interface DoomedHost {
  readonly name: string;
  readonly services: readonly string[];
  readonly locks: readonly string[];
  /** Kills the host's light agent, which stays down. */
  kill(): Promise<unknown>;
}

const trafficMsMax = 480_000;
/** The command of a report takes seconds of a core that the gateways share, and would delay the responses that it judges. */
const lookEveryMs = 100_000;

/** The runbook's reports and their comparisons, with default thresholds. The files stay in `tmp/reports/SITE`. */
export class RunbookReports {
  readonly #directory: string;
  readonly #fetch: () => Promise<string>;
  readonly #saved = new Map<Moment, Report>();

  /** `fetch` returns the output of `grapevine migrate report -json -reveal`. */
  constructor(site: string, fetch: () => Promise<string>) {
    this.#directory = join(projectRoot(), 'tmp/reports', site);
    this.#fetch = fetch;
    mkdirSync(this.#directory, { recursive: true });
  }

  async save(moment: Moment): Promise<Report> {
    const text = await this.#fetch();
    writeFileSync(this.#file(moment), text);
    const report = JSON.parse(text) as Report;
    this.#saved.set(moment, report);
    return report;
  }

  /** The runbook saves it once clients have been active in `local-reads`, where a write takes longer than in earlier phases. */
  async saveFirst(): Promise<void> {
    if (!isPatient) await delay(60_000);
    await this.save('before-swaps');
  }

  diff(first: Moment, second: Moment): Promise<CommandResult> {
    const [program, ...args] = gatewayCommand();
    return runCommand(program, [...args, 'report', 'diff', this.#file(first), this.#file(second)]);
  }

  /** Saves the second report once clients have made as many requests as a diff needs. The diff runs once, and must exit with 0. */
  async expectNothingWorse(first: Moment, second: Moment): Promise<void> {
    if (isPatient) return this.#expectNobodyHarmed(first, second);
    const traffic = ({ responses = [], totals }: Report): number =>
      second === 'before-cutover' ? totals.compared : total(responses);
    const goal = traffic(must(this.#saved.get(first))) + defaultThresholds.diff.comparisonsMin;
    const endMs = performance.now() + trafficMsMax;
    do await delay(lookEveryMs);
    while (traffic(await this.save(second)) < goal && performance.now() < endMs);
    expect(await this.#shownDiff(first, second)).toMatchObject({ code: 0 });
    return undefined;
  }

  /** A test does not wait for enough traffic. Its busy machine delays responses, and then the diff is right to say so. */
  async #expectNobodyHarmed(first: Moment, second: Moment): Promise<void> {
    await this.save(second);
    const { stdout } = await this.diff(first, second);
    expect(stdout).toContain('What clients got');
    expect(stdout).not.toMatch(
      /^ +WORSE +(?:[\d,]+ )?(?:token|host|service|prefix|failed hosts|critical instances)(?!.*(?:800 ms|was behind))/im,
    );
  }

  /** After the cutover a host dies. The runbook's second comparison then names it, and none of the `healthy` hosts. */
  async expectNamesDeadHost(
    host: DoomedHost,
    healthy: readonly string[],
    server: FleetClient,
  ): Promise<void> {
    await host.kill();
    await eventually(async () => {
      const checks = await server.json<{ CheckID: string; Status: string }[]>(`/v1/health/node/${host.name}`);
      return checks.some(({ CheckID, Status }) => CheckID === 'serfHealth' && Status === 'critical');
    });
    await this.save('after-failure');
    const { code, stdout } = await this.#shownDiff('before-cutover', 'after-failure');
    const [headline = ''] = stdout.split('\n');
    const worse = stdout.split('\n').filter((line) => /^ *WORSE/.test(line));
    expect({
      code,
      unnamed: [host.name, ...host.services, ...host.locks].filter((name) => !headline.includes(name)),
      blamed: healthy.filter((name) => worse.some((line) => line.includes(name))),
    }).toEqual({ code: 1, unnamed: [], blamed: [] });
  }

  async #shownDiff(first: Moment, second: Moment): Promise<CommandResult> {
    const result = await this.diff(first, second);
    process.stderr.write(
      `$ grapevine report diff ${first}.json ${second}.json\n${result.stdout}${result.stderr}`,
    );
    return result;
  }

  #file(moment: Moment): string {
    return join(this.#directory, `${moment}.json`);
  }
}
