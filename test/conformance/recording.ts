import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gunzipSync, gzipSync } from 'node:zlib';
import { projectRoot } from '../support/agent-process.ts';
import { comparedBody } from './compare.ts';
import type { Run } from './run-scenario.ts';
import type { Area, Outcome, Scenario, Suite } from './scenario.ts';

// What a real Consul answered to the scenarios, one file for each suite. `npm run record` writes them; `zcat` shows them.

interface RecordedAnswer {
  readonly where: string;
  readonly outcome: Outcome;
  readonly status: number;
  readonly headers: readonly (readonly [string, string])[];
  /** One character for each byte. */
  readonly body: string;
}

interface RecordedRun {
  readonly ports: readonly (readonly [string, string])[];
  readonly before: string;
  readonly answers: readonly RecordedAnswer[];
}

export interface Recording {
  /** Of Consul. */
  readonly version: string;
  /** By `keyOf`. */
  readonly runs: Readonly<Record<string, RecordedRun>>;
}

export function keyOf(area: Area, scenario: Scenario): string {
  return `${area.name}: ${scenario.title}`;
}

function fileOf({ name }: Suite): string {
  return join(projectRoot(), 'test/conformance/recordings', `${name}.json.gz`);
}

export function readRecording(suite: Suite): Recording {
  return JSON.parse(gunzipSync(readFileSync(fileOf(suite))).toString()) as Recording;
}

export function writeRecording(suite: Suite, version: string, runs: ReadonlyMap<string, Run>): void {
  const recording: Recording = {
    version,
    runs: Object.fromEntries([...runs].map(([key, run]) => [key, recordedRun(run)])),
  };
  writeFileSync(fileOf(suite), gzipSync(JSON.stringify(recording, null, 1), { level: 9 }));
}

/** What is never compared is left out, such as the description of the machine that recorded. */
function recordedRun({ ports, before, results }: Run): RecordedRun {
  return {
    ports: [...ports],
    before: String(before),
    answers: results.map(({ step, where, outcome, answer }) => ({
      where,
      outcome,
      status: answer.status,
      headers: answer.headers.filter(([name]) => name !== 'Date'),
      body: comparedBody(answer, step).toString('latin1'),
    })),
  };
}

/** The recorded counterpart of a run. Throws if its scenario has changed since the recording. */
export function counterpartOf(run: Run, recording: Recording, key: string): Run {
  const recorded = recording.runs[key];
  const results = run.results.map(({ step, where }, i) => {
    const found = recorded?.answers[i];
    if (found?.where !== where || recorded?.answers.length !== run.results.length) {
      throw new Error(
        `"${key}" has changed since it was recorded: run "npm run record" with a current Consul in CONSUL_BIN`,
      );
    }
    const { outcome, status, headers, body } = found;
    return { step, where, outcome, answer: { status, headers, body: Buffer.from(body, 'latin1') } };
  });
  return { ports: new Map(recorded?.ports), before: BigInt(recorded?.before ?? 1), results };
}
