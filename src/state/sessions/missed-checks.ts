import { checkValue } from '../catalog/catalog.ts';
import { Kind } from '../kinds.ts';
import type { ReadView, Row } from '../store.ts';
import type { WriteScope } from '../write-scope.ts';
import { keepsCheckPassing, sessionNameOf, sessionsOfNode, updateSessionChecks } from './sessions.ts';

/**
 * Sets the checks of type `session` whose session began or ended while their zone had no writer: during a handoff, an election or
 * the fetch of a gateway that had lost its disk.
 */
export function updateMissedChecks(scope: WriteScope): void {
  const missed = [];
  for (const row of scope.view.suspectChecks()) {
    const check = checkValue(row);
    const name = check.type === 'session' ? sessionNameOf(check) : undefined;
    const id = name === undefined ? undefined : missedSession(scope.view, row, name);
    // The tombstone does not tell whether the session was a twin, whose successor may be one too.
    if (name !== undefined && id !== undefined)
      missed.push({ id, name, node: check.node, paired: true as const });
  }
  for (const session of missed) updateSessionChecks(scope, session);
}

/** The id of a session whose beginning or end the check does not show. */
function missedSession(view: ReadView, row: Row, name: string): string | undefined {
  const { node, output } = checkValue(row);
  // A tombstone has no name, so only the output ties the check to it.
  const [, shown = '', state] = /^Session '(.+)' (in force|is invalid)$/.exec(output) ?? [];
  if (state === 'in force') return view.get(Kind.session, shown)?.value === null ? shown : undefined;
  // As in Consul, a check that is registered after its session keeps the status that it was given.
  return sessionsOfNode(view, node).find(
    (each) => keepsCheckPassing(each, node, name) && (state !== undefined || each.born > row.stamp),
  )?.key;
}
