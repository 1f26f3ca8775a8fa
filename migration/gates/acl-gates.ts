import { z } from 'zod';
import { enterpriseProblem } from '../consul/cluster/source-traits.ts';
import type { Requester } from '../consul/http/connection.ts';
import { answerBytesMax, answerTo, type Reading, type Target } from '../once/acl-lists.ts';
import { askPause, RedGate, type Switch } from '../once/acl-switch.ts';
import { judgeRows, refusalLines, type Gate } from './gates.ts';
import { gateTable } from './table.ts';

// The gates of the import of ACLs, as the command gathers them.

/** The gates of `migrate acl` that `-skip` takes. */
export const skippableGates: readonly string[] = gateTable
  .filter(({ steps, passedBy }) => steps.includes('import') && passedBy !== 'nothing')
  .map(({ name }) => name);

const checkPath = '/v1/grapevine/migration/acl-check';
/** The gateways ask Consul about every token that they have seen. */
const checkMs = 200_000;

const checkForm = z.object({
  gates: z
    .array(
      z.object({
        name: z.string(),
        state: z.enum(['green', 'red', 'unknown']).catch('unknown'),
        detail: z.string(),
        unchecked: z.array(z.string()).default([]),
      }),
    )
    .default([]),
  keyListPolicy: z.boolean().default(false),
});

export interface GatesPassed {
  /** For the operator. */
  readonly lines: readonly string[];
  /** Accessor ids of the tokens whose permissions were not compared with Consul's. */
  readonly unchecked: readonly string[];
}

/** Rejects, with the reason, if the fleet would allow something else than Consul does once it has taken over the ACLs. */
export async function passAclGates(
  sides: { readonly source: Requester; readonly target: Requester },
  target: Target,
  { usedMethodsLeft }: Reading,
  how: Switch,
): Promise<GatesPassed> {
  const enterprise = await enterpriseProblem(sides.source);
  const request = { method: 'GET', path: checkPath, bytesMax: answerBytesMax, blocksMs: checkMs } as const;
  const { status, text } = await answerTo(sides.target, request);
  // A fleet without migration.source cannot ask Consul.
  if (status !== 200 && status !== 409)
    throw new Error(`${sides.target.address}: ${status} ${text.slice(0, 500)}`);
  const { gates, keyListPolicy } = checkForm.parse(status === 200 ? JSON.parse(text) : {});
  const lacksKeyListPolicy = keyListPolicy && !target.keyListPolicy;
  const own = judgeRows(({ inCommand }) => {
    const detail = inCommand?.({ enterprise, lacksKeyListPolicy, usedMethodsLeft });
    return detail ? { state: 'red', detail } : undefined;
  });
  const ofPause = await askPause({ ...how, gateway: sides.target }, true).then(
    () => [],
    (error: unknown) => {
      if (error instanceof RedGate) return [error.gate];
      throw error;
    },
  );
  const blocking = [...gates, ...own, ...ofPause].filter(
    ({ name, state }) => state !== 'green' && !how.skip.includes(name),
  );
  if (blocking.length > 0)
    throw new Error(
      ['These gates block the import of the ACLs.', ...refusalLines(blocking, lineOf)].join('\n'),
    );
  return {
    lines:
      gates.length === 0
        ? ["Permissions were not compared with Consul's: no gateway has migration.source"]
        : gates.map(
            ({ name, state, detail }) => `${name}${state === 'green' ? '' : ' (skipped)'}: ${detail}`,
          ),
    unchecked: gates.flatMap(({ unchecked }) => unchecked),
  };
}

function lineOf({ name, state, detail }: Gate): string {
  return `${name} is ${state}: ${detail}${skippableGates.includes(name) ? `. To continue anyway: -skip ${name}` : ''}`;
}
