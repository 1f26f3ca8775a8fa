import type { AccessControl } from '../../compat/acl/access-control.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { HostKeys, type HostKeysOptions } from '../../compat/light/host-keys.ts';
import { Task } from '../../src/kernel/task.ts';
import type { Fleet } from './open-fleet.ts';

const followMs = 10_000;

interface HostKeysParts extends Pick<HostKeysOptions, 'store' | 'ofConsul'> {
  readonly config: () => AgentConfig;
  readonly fleet: Fleet;
  readonly access: Pick<AccessControl, 'defaultPolicy'>;
}

/** The keys of the listener for hosts, and the task that keeps them current. Undefined: there is no such listener. */
export function openHostKeys(
  parts: HostKeysParts,
): { readonly keys: HostKeys; readonly task: Task } | undefined {
  const { config, fleet, access } = parts;
  if (config().hostListener === undefined) return undefined;
  const keys = new HostKeys({
    ...parts,
    gossipKeys: fleet.gossipKeys,
    isGuarded: () => config().hostListener?.requires === 'certificate' || access.defaultPolicy === 'deny',
  });
  const round = async (): Promise<number> => {
    const { isComplete } = fleet.port;
    await keys.follow(() => fleet.port.keyring?.run({ kind: 'list', localOnly: true }));
    // A gateway that is joining asks again soon, since it takes hosts from then on.
    return isComplete ? followMs : followMs / 50;
  };
  return { keys, task: new Task(fleet.port.clock, { round, retryMs: followMs }) };
}
