import { z } from 'zod';
import { errorText } from '../../src/kernel/error-text.ts';
import type { SourceAcl } from '../../src/state/migration/phases.ts';
import type { PartContext } from '../ports/parts.ts';
import { answerOf } from './ask-servers.ts';
import { readSourceAcl } from './read-acl.ts';
import { openingFirst, type Disagreement, type VerdictCheck } from './verdict-check.ts';
import { askAll, failuresOf, repliesOf, serve } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';

/** How the verdicts of all gateways compare with Consul's. */
export type VerdictsFact =
  | { readonly kind: 'no-acls' }
  | { readonly kind: 'unknown'; readonly why: string }
  | {
      readonly kind: 'compared';
      readonly checked: number;
      readonly disagreements: readonly (Disagreement & { readonly gateway: string })[];
      /** What should have been compared and was not, in words. */
      readonly failures: readonly string[];
      /** Accessor ids of Consul's tokens that no gateway has seen, and whose secrets it therefore does not have. */
      readonly unchecked: readonly string[];
      readonly isPartial: boolean;
    };

/** How long one comparison serves the callers that accept an older one. */
const sharedMs = 15_000;
const tokensForm = z.array(z.object({ AccessorID: z.string() }));

export type AskVerdicts = (ageMsMax: number, without?: readonly string[]) => Promise<VerdictsFact>;

/** Serves this gateway's check to the others. Returns how to run the checks of all gateways but those in `without`. */
export function openFleetVerdicts(context: PartContext, check: VerdictCheck): AskVerdicts {
  const { gateway, phases, consul } = context;
  serve(gateway, calls.aclVerdicts, ({ acl, ageMsMax }) => check.run(acl, ageMsMax));

  const compare = async (
    acl: SourceAcl,
    all: readonly string[],
    ageMsMax: number,
    without: readonly string[],
  ): Promise<VerdictsFact> => {
    const asked = gateway.gateways().filter(({ alive, nodeName }) => alive && !without.includes(nodeName));
    const answers = await askAll(gateway, asked, calls.aclVerdicts, { acl, ageMsMax });
    const failures = failuresOf(answers).map(({ why }) => why);
    const found = [...repliesOf(answers)].map(([name, findings]) => ({ gateway: name, ...findings }));
    for (const { gateway: name, failed } of found)
      failures.push(...failed.map(({ accessorId, why }) => `token ${accessorId} at ${name}: ${why}`));
    const checked = new Set(found.flatMap((each) => each.checked));
    return {
      kind: 'compared',
      checked: checked.size,
      disagreements: openingFirst(
        found.flatMap((each) => each.disagreements.map((one) => ({ ...one, gateway: each.gateway }))),
      ),
      failures,
      unchecked: all.filter((accessorId) => !checked.has(accessorId)).toSorted(),
      isPartial: found.some(({ isPartial }) => isPartial),
    };
  };

  const ask: AskVerdicts = async (ageMsMax, without = []) => {
    try {
      if (consul === undefined) throw new Error('this gateway has no migration.source');
      const acl = await readSourceAcl(consul);
      if (acl === 'off') return { kind: 'no-acls' };
      const listed = await answerOf(consul, { method: 'GET', path: '/v1/acl/tokens' }, [200]);
      const all = tokensForm.parse(JSON.parse(listed.body.toString())).map(({ AccessorID }) => AccessorID);
      return await compare(acl, all, ageMsMax, without);
    } catch (error) {
      return phases.source?.acl === 'off' ? { kind: 'no-acls' } : { kind: 'unknown', why: errorText(error) };
    }
  };

  // Pages and metrics ask every few seconds, and for every rule.
  let last: { readonly fact: Promise<VerdictsFact>; readonly atMs: number } | undefined;
  return (ageMsMax, without) => {
    const atMs = gateway.clock.monoMs();
    if (last === undefined || atMs - last.atMs >= Math.min(ageMsMax, sharedMs))
      last = { fact: ask(ageMsMax, without), atMs };
    return last.fact;
  };
}
