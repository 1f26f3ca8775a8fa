import type { PlantedFault } from './faults.ts';

const caughtBy = ['sim/light/seeds', 'under all faults'] as const;
const attachedNodes = 'src/state/catalog/attached-nodes.ts';

/** Each removes one rule of light agents: see docs/development/ARCHITECTURE.md. */
export const lightAgentFaults: readonly PlantedFault[] = [
  {
    name: 'light agents: attachments have no generations',
    file: attachedNodes,
    change: [
      'export function applyAttachedNode(scope: WriteScope, command: AttachedNodeCommand): CatalogOutcome {',
      // All attachments write in generation 1, and none is ever outdated.
      'export function applyAttachedNode(scope: WriteScope, given: AttachedNodeCommand): CatalogOutcome {\n' +
        'isOutdated = () => false; const command = { ...given, generation: 1 };',
    ],
    caughtBy,
  },
  {
    name: 'light agents: the node is not compared again when its rows change',
    file: 'compat/light/attachments.ts',
    change: [
      'if (attachment !== undefined) return this.#compare(attachment);',
      'if (attachment !== undefined) return attachedHealth(this.#options.view, key)?.timeline === attachment.generation * 2 ** 22 ? undefined : this.#compare(attachment);',
    ],
    // In the seeded run each host's next change repairs its node before the end.
    caughtBy: ['sim/light/scenarios', 'what clients write'],
  },
  {
    name: 'light agents: serfHealth is not rewritten at an attachment',
    file: attachedNodes,
    change: ['!isEqual || (isHealth && existing.timeline < timeline)', '!isEqual'],
    caughtBy,
  },
  {
    name: "light agents: a gateway's own stall counts as its hosts' silence",
    file: 'compat/light/silent-hosts.ts',
    change: ['2 * tickMs);', 'Infinity);'],
    caughtBy: ['sim/light/scenarios', 'a gateway that stalls'],
  },
  {
    name: 'light agents: the nodes of a failed gateway stay passing',
    file: 'compat/light/stranded-hosts.ts',
    change: ['this.#failed.set(gateway, { process, generations });', ''],
    caughtBy,
  },
];
