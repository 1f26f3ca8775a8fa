import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { Log } from '../../src/io/host/logging.ts';
import { findAcl, getAcl } from '../../src/state/acl/values.ts';
import { readGrants, Zones } from '../../src/state/zones/zones.ts';
import type { Store } from '../../src/state/store.ts';
import type { AgentConfig } from '../config/agent-config.ts';
import type { FleetPort } from '../fleet/fleet-port.ts';
import { isLive } from '../fleet/member-status.ts';
import type { AclPort } from '../routes/acl/acl-port.ts';
import { goTimeMs } from '../wire/go-time.ts';
import { otherMembers } from './servers.ts';
import { followOfAcls } from '../../src/state/sharing/settings.ts';

// How a fleet gets its first management token.

interface BootstrapParts {
  readonly config: Pick<AgentConfig, 'fleetAcl' | 'dataDir' | 'stateInMemory'>;
  /** In place of the configured token. It is asked once the datacenter is founded. */
  readonly initialToken?: () => string | undefined;
  readonly store: Store;
  readonly newId: () => string;
  readonly log: Pick<Log, 'warn'>;
}

/** After a takeover two gateways may own the root zone, and each would hand out a first token. */
export function bootstrapProblem(store: Store, fleet: FleetPort): string | undefined {
  if (getAcl(store, 'bootstrap', '') !== undefined) return undefined;
  // The server that took the zone may have delegated it to its group.
  const grants = new Zones(readGrants(store)).get('')?.chain ?? [];
  if (!grants.some(({ cause }) => cause === 'taken-over')) return undefined;
  const away = otherMembers(fleet)
    .filter((member) => !isLive(member))
    .map(({ facts }) => facts.name);
  if (away.length === 0) return undefined;
  return (
    `the root zone was taken over, and ${away.join(', ')} may have bootstrapped the ACLs. ` +
    'Wait until they are back, or remove them with `grapevine force-leave`'
  );
}

/** Makes the token of `acl.tokens.initial_management` once that is possible. */
export async function makeInitialToken(
  { config, initialToken, store, newId, log }: BootstrapParts,
  port: AclPort,
  isOn: () => boolean,
  pause: () => Promise<void>,
  stopped: AbortSignal,
): Promise<void> {
  const secretId = initialToken?.() || config.fleetAcl.initialManagementToken;
  // As in Consul, the setting has no effect in a secondary datacenter.
  const isMissing = (): boolean =>
    secretId !== '' && followOfAcls(store) === undefined && findAcl(store, 'token', secretId) === undefined;
  let told = '';
  while (isMissing()) {
    let problem = port.writeProblem();
    if (isOn() && problem === undefined) {
      const createTime = goTimeMs(Date.now());
      const order = { kind: 'acl-bootstrap', by: 'configured', accessorId: newId(), resetIndex: 0 } as const;
      const outcome = await port.propose({ ...order, secretId, createTime });
      if (outcome.kind === 'refused') problem = outcome.message;
    }
    if (problem !== undefined && problem !== told) {
      told = problem;
      log.warn(`the token of acl.tokens.initial_management is not made yet: ${problem}`);
    }
    if (isMissing()) await pause();
    stopped.throwIfAborted();
  }
}

/** Consul's file that allows to bootstrap once more: who can write into the data directory may take the fleet over. */
export function resetFile({
  dataDir,
  stateInMemory,
}: BootstrapParts['config']): Pick<AclPort, 'resetIndex' | 'resetDone'> {
  const file = stateInMemory || dataDir === undefined ? undefined : join(dataDir, 'acl-bootstrap-reset');
  return {
    resetIndex: () => {
      if (file === undefined || !existsSync(file)) return 0;
      const index = Number(readFileSync(file, 'utf8').trim());
      return Number.isSafeInteger(index) && index > 0 ? index : 0;
    },
    resetDone: () => {
      if (file !== undefined) rmSync(file, { force: true });
    },
  };
}
