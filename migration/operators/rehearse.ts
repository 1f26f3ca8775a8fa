import { errorText } from '../../src/kernel/error-text.ts';
import { getKv } from '../../src/state/kv/kv.ts';
import { rehearsalPrefix, type Phase } from '../../src/state/migration/phases.ts';
import type { ReadView } from '../../src/state/store.ts';
import { decodeKv } from '../../src/state/values.ts';
import { keyPairs } from '../reverse/keys/key-pairs.ts';
import type { MigrationPart, PartContext, ConsulContext } from '../ports/parts.ts';
import type { ConsulReader } from '../consul/read/consul-reader.ts';
import { encodeKeyPath } from '../../compat/wire/key-path.ts';
import type { LastRehearsal } from '../fleet/last-rehearsal.ts';
import { ruleAt } from '../fleet/replica-phases.ts';
import type { StepCoordinator, StepResult } from '../steps/step-coordinator.ts';
import type { StepRequest } from '../steps/step-request.ts';
import { indexesGrow } from '../gates/gates.ts';
import { askAll, otherLiveGateways } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';
import { Task } from '../../src/kernel/task.ts';

export interface RehearsalReport {
  readonly ok: boolean;
  /** What was done, or what went wrong. */
  readonly text: string;
  readonly steps: readonly { readonly what: string; readonly tookMs: number }[];
}

export interface RehearsalParts {
  readonly coordinator: StepCoordinator;
  readonly rehearsals: LastRehearsal;
}

const keysCount = 40;
/** How long both sides may need until they are equal, milliseconds. */
const equalMsMax = 30_000;
const forgetMsMax = 5000;
const stepAttemptsMax = 6;
const cleanupMs = 2000;

/**
 * Takes a prefix of its own through a cutover and a rollback, with the same code as for any other prefix, and compares both sides
 * after each.
 */
export async function rehearse(context: ConsulContext, parts: RehearsalParts): Promise<RehearsalReport> {
  const { gateway, phases } = context;
  const { coordinator, rehearsals } = parts;
  const { reader } = context.consul;
  const steps: { what: string; tookMs: number }[] = [];
  let term = 0;

  const timed = async (what: string, work: () => Promise<void>): Promise<void> => {
    const startMs = gateway.clock.monoMs();
    await work().catch((error: unknown) => {
      throw new Error(`${what}: ${errorText(error)}`);
    });
    steps.push({ what, tookMs: Math.round(gateway.clock.monoMs() - startMs) });
  };
  const step = (phase: Phase): Promise<void> =>
    timed(phase, async () => {
      const result = await makeStep(context, coordinator, phase);
      if ('refused' in result) throw new Error(result.refused);
      if (result.result !== 'done') throw new Error(result.message);
      term = Math.max(term, result.rule?.term ?? 0);
    });
  const equal = (what: string, expected: number): Promise<void> =>
    timed(what, () => untilEqual(context, reader, expected));
  const finish = async (ok: boolean, text: string): Promise<RehearsalReport> => {
    const by = gateway.nodeName;
    await rehearsals.set({ atMs: gateway.clock.fleetMs(), ok, term, text: text.slice(0, 4096), by });
    context.evidence.mark('rehearsal', ok ? 'a cutover and a rollback succeeded' : `failed: ${text}`);
    return { ok, text, steps };
  };
  /** Undefined unless an earlier rehearsal failed. */
  const phaseNow = (): Phase | undefined => ruleAt(phases, 'kv', rehearsalPrefix)?.phase;

  try {
    if (phaseNow() === 'final') await step('cutover');
    if (phaseNow() === 'cutover') await step('local-reads');
    if (phaseNow() !== 'passthrough') await step('passthrough');
    await timed('keys at Consul', async () => {
      await writeAtSource(context, 'DELETE', rehearsalPrefix);
      for (let i = 0; i < keysCount; i += 1) {
        await writeAtSource(context, 'PUT', `${rehearsalPrefix}${i % 4}/${i}`, `before ${i}`);
      }
    });
    await step('mirror');
    await equal('the gateways have everything', keysCount);
    await step('dual');
    await step('shadow');
    await step('local-reads');
    await step('cutover');
    await equal('nothing changed with the cutover', keysCount);
    await timed('writes at the gateways', async () => {
      await writeAtGateway(context, `${rehearsalPrefix}0/0`, 'changed here');
      await writeAtGateway(context, `${rehearsalPrefix}new`, 'made here');
      await writeAtGateway(context, `${rehearsalPrefix}1/1`, null);
    });
    await equal('Consul has them', keysCount);
    await step('local-reads');
    await equal('nothing changed with the rollback', keysCount);
    await timed('a write at Consul', () =>
      writeAtSource(context, 'PUT', `${rehearsalPrefix}0/0`, 'changed at Consul'),
    );
    await equal('the gateways have it', keysCount);
    await timed('the keys are removed', () => writeAtSource(context, 'DELETE', rehearsalPrefix));
    await equal('they are gone at the gateways', 0);
    await step('passthrough');
    await forgetRule(context);
    return await finish(true, 'a cutover and a rollback were made, and both sides were equal after each');
  } catch (error) {
    return await finish(false, errorText(error));
  }
}

/** Makes a step of the rehearsal. It has no report, and is not rehearsed itself: only the gates about the gateways and Consul count. */
async function makeStep(
  { gateway }: PartContext,
  coordinator: StepCoordinator,
  phase: Phase,
): Promise<StepResult> {
  const request: StepRequest = {
    prefix: rehearsalPrefix,
    phase,
    kind: 'kv',
    dryRun: false,
    reason: 'rehearsal',
    // No client writes these keys, so the longest write pause costs nothing, and a busy site needs no flag for its rehearsal.
    hold: '10s',
    // The write pause checks this gate again, unless it is named here. A real cutover has its own check.
    skip: [indexesGrow],
    without: [],
  };
  for (let attempt = 1; ; attempt += 1) {
    const result = await coordinator.step(
      request,
      ({ name }) => !name.startsWith('gateways-') && !name.startsWith('source-'),
    );
    // A gate may be red for a moment: replication of a new prefix has to begin first.
    const isOpen = !('refused' in result) && ['blocked', 'called-off'].includes(result.result);
    if (!isOpen || attempt >= stepAttemptsMax) return result;
    await gateway.clock.sleep(500);
  }
}

/** Resolves once both sides have the same keys, and `expected` of them. */
async function untilEqual({ gateway }: PartContext, reader: ConsulReader, expected: number): Promise<void> {
  const dueMs = gateway.clock.monoMs() + equalMsMax;
  for (;;) {
    const { equal, compared } = await compareKeys(reader, gateway.view);
    if (equal === compared && compared === expected) return;
    if (gateway.clock.monoMs() > dueMs) {
      throw new Error(`${compared - equal} of ${compared} keys differ, and ${expected} were expected`);
    }
    await gateway.clock.sleep(100);
  }
}

/** One look at the rehearsal's keys. A sweep would wait for its later looks, and leave evidence in the report. */
async function compareKeys(
  reader: ConsulReader,
  view: ReadView,
): Promise<{ equal: number; compared: number }> {
  let [equal, compared] = [0, 0];
  for await (const pairs of keyPairs(reader, view, rehearsalPrefix)) {
    for (const { key, there } of pairs) {
      const value = getKv(view, key)?.value;
      compared += 1;
      if (value && there && Buffer.compare(decodeKv(value).value, there.value) === 0) equal += 1;
    }
  }
  return { equal, compared };
}

/** Writes a key, or deletes it or all keys below a prefix. */
async function writeAtSource(
  { consul }: ConsulContext,
  method: 'PUT' | 'DELETE',
  key: string,
  body?: string,
): Promise<void> {
  const recurse = method === 'DELETE' && key.endsWith('/') ? '?recurse' : '';
  const path = `/v1/kv/${encodeKeyPath(key)}${recurse}`;
  const answer = await consul.ask({ method, path, ...(body === undefined ? {} : { body }) });
  if (answer.kind !== 'answer') throw new Error(answer.why);
  if (answer.status !== 200) throw new Error(`${answer.status} ${answer.body.toString().slice(0, 200)}`);
}

/** `value`: null deletes the key. */
async function writeAtGateway({ gateway }: PartContext, key: string, value: string | null): Promise<void> {
  const outcome = await gateway.propose(
    value === null
      ? { kind: 'kv-delete', key }
      : { kind: 'kv-put', key, value: Buffer.from(value), flags: 0n, mode: { kind: 'plain' } },
  );
  if (outcome.kind !== 'kv') throw new Error('message' in outcome ? outcome.message : outcome.kind);
}

/** In the data of an old release, the rule of a rehearsal that went well is still there. Its owner removes it with a normal write. */
export function openRehearsalCleanup(
  context: PartContext,
  rehearsals: LastRehearsal,
): Pick<MigrationPart, 'start' | 'stop'> {
  const { gateway, phases } = context;
  const isLeftOver = (): boolean => {
    const [rule, last] = [ruleAt(phases, 'kv', rehearsalPrefix), rehearsals.last()];
    const isOver = rule?.phase === 'passthrough' && last?.ok === true && rule.sinceMs <= last.atMs;
    return isOver && phases.known && gateway.ownerOf(rehearsalPrefix) === gateway.nodeId;
  };
  const round = async (): Promise<number> => {
    if (isLeftOver()) await forgetRule(context);
    return cleanupMs;
  };
  return new Task(gateway.clock, { round, retryMs: cleanupMs });
}

/** Removes the rule of the rehearsal. */
async function forgetRule({ gateway, phases }: PartContext): Promise<void> {
  const expectStep = ruleAt(phases, 'kv', rehearsalPrefix)?.step ?? 0;
  await gateway.propose({ kind: 'migration-forget', of: 'kv', prefix: rehearsalPrefix, expectStep });
  const heads = [gateway.ownHead(), ...gateway.leaderships().map((each) => each.head())];
  // A gateway that still had the rule would mistake the first step of the next rehearsal for one that it has already applied.
  await askAll(gateway, otherLiveGateways(gateway), calls.untilSeen, { heads, waitMs: forgetMsMax });
}
