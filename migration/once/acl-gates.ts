import { z } from 'zod';
import { enterpriseProblem } from '../consul/cluster/source-fit.ts';
import type { Requester } from '../consul/http/connection.ts';
import { answerBytesMax, answerTo, type Reading, type Target } from './acl-lists.ts';

export const [writePauseGate, authMethodsGate] = ['acl-write-pause', 'acl-auth-methods'];

/** The gates that no step has. */
export const importGates: readonly string[] = [writePauseGate, authMethodsGate];

/** The gates of `migrate acl` that `-skip` takes. */
export const skippableGates: readonly string[] = [
  'acl-verdicts',
  'no-other-datacenters',
  'no-held-locks',
  ...importGates,
];

const checkPath = '/v1/grapevine/migration/acl-check';
/** The gateways ask Consul about every token that they have seen. */
const checkMs = 200_000;

const checkForm = z.object({
  gates: z
    .array(
      z.object({
        name: z.string(),
        state: z.string(),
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
  skip: readonly string[],
): Promise<GatesPassed> {
  const enterprise = await enterpriseProblem(sides.source);
  if (enterprise !== undefined) throw new Error(enterprise);
  const request = { method: 'GET', path: checkPath, bytesMax: answerBytesMax, blocksMs: checkMs } as const;
  const { status, text } = await answerTo(sides.target, request);
  // An earlier release has no such endpoint, and a fleet without migration.source cannot ask Consul.
  if (![200, 404, 409, 501].includes(status))
    throw new Error(`${sides.target.address}: ${status} ${text.slice(0, 500)}`);
  const { gates, keyListPolicy } = checkForm.parse(status === 200 ? JSON.parse(text) : {});
  if (keyListPolicy && !target.keyListPolicy) {
    throw new Error(
      "Consul's servers require the permission `list` for lists of keys, and these gateways would not: " +
        'set acl { enable_key_list_policy = true } at all of them',
    );
  }
  const blocking = gates.find(({ name, state }) => state !== 'green' && !skip.includes(name));
  if (blocking !== undefined) {
    const hint = skippableGates.includes(blocking.name) ? `. To continue anyway: -skip ${blocking.name}` : '';
    throw new Error(`the gate ${blocking.name} is ${blocking.state}: ${blocking.detail}${hint}`);
  }
  return {
    lines:
      gates.length === 0
        ? [
            "Permissions were not compared with Consul's: that takes gateways of this release with migration.source",
          ]
        : gates.map(
            ({ name, state, detail }) => `${name}${state === 'green' ? '' : ' (skipped)'}: ${detail}`,
          ),
    unchecked: gates.flatMap(({ unchecked }) => unchecked),
  };
}

/** Throws if clients have logged in with an auth method that the gateways lack. They could not log in again. */
export function passAuthMethods({ usedMethodsLeft }: Reading, skip: readonly string[]): void {
  if (usedMethodsLeft.length === 0 || skip.includes(authMethodsGate)) return;
  throw new Error(
    `the gate ${authMethodsGate} is red: clients have logged in with ${usedMethodsLeft.join(', ')}, and the gateways have no such auth ` +
      `method. Move them to a method of the type jwt or kubernetes, and delete the old one. To continue anyway: -skip ${authMethodsGate}`,
  );
}
