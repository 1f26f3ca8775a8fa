import type { Logger } from '../../src/kernel/logger.ts';
import type { CatalogCommand } from '../../src/state/catalog/catalog.ts';
import type { Standing, StandingOf } from '../acl/registration-permissions.ts';
import type { LocalCheck, LocalService } from './local-entries.ts';
import type { LocalState } from './local-state.ts';
import { serverServiceId } from './own-catalog-entries.ts';

export interface PublishingOptions {
  /** Whether a registration's token may still publish it. Default: always. */
  readonly standingOf?: StandingOf;
  /** For what the configuration defines without a token of its own; '': none. */
  readonly configFileToken?: () => string;
  /** Told of each service or check that its token kept from being published. */
  readonly onBlocked?: (what: 'service' | 'check') => void;
  readonly log: Logger;
}

/** Decides by their tokens which services and checks of the agent may be published in the catalog. */
export class PublishingPermissions {
  readonly #state: LocalState;
  readonly #node: string;
  readonly #options: PublishingOptions;
  /** Something was not published because nobody could tell what its token may do. */
  awaitsPermissions = false;

  constructor(existing: LocalState, node: string, options: PublishingOptions) {
    this.#state = existing;
    this.#node = node;
    this.#options = options;
  }

  /** The commands that the tokens allow. `wanted` is called once the permissions are known, so that it sees the newest state. */
  async allowed(wanted: () => readonly CatalogCommand[]): Promise<readonly CatalogCommand[]> {
    const registered = [...this.#state.services.sorted(), ...this.#state.checks.sorted()].map(
      ([, existing]) => existing,
    );
    const standings = new Map<string, Standing>();
    await Promise.all(
      registered.map(async (existing) =>
        standings.set(describe(existing).join(' '), await this.standingOf(existing)),
      ),
    );
    this.awaitsPermissions = false;
    return wanted().filter((command) => {
      // A gateway's own entry needs no token, also if a file defines a service with its id.
      if (command.kind !== 'catalog-register' || command.service?.id === serverServiceId) return true;
      const existing =
        command.service === undefined
          ? this.#state.checks.get(command.checks[0]?.checkId ?? '')
          : this.#state.services.get(command.service.id);
      // An entry that came meanwhile was published by whoever registered it.
      return (
        existing === undefined ||
        this.mayPublish(existing, standings.get(describe(existing).join(' ')) ?? 'allowed')
      );
    });
  }

  standingOf(existing: LocalService | LocalCheck): Standing | Promise<Standing> {
    const { standingOf, configFileToken } = this.#options;
    const token = existing.token || (existing.source === 'config' ? (configFileToken?.() ?? '') : '');
    if (standingOf === undefined || token === '') return 'allowed';
    const serviceId = 'value' in existing ? existing.value.id : existing.definition.serviceId;
    const name = this.#state.services.get(serviceId)?.value.service;
    return standingOf(
      name === undefined
        ? { token, resource: 'node', name: this.#node }
        : { token, resource: 'service', name },
    );
  }

  /** Says why something is not published; the agent's own state stays, as in Consul. */
  mayPublish(existing: LocalService | LocalCheck, standing: Standing): boolean {
    if (standing === 'allowed') return true;
    if (standing === 'unknown') {
      this.awaitsPermissions = true;
      return false;
    }
    const [what, id] = describe(existing);
    this.#options.onBlocked?.(what);
    const message = `${what === 'service' ? 'Service' : 'Check'} registration blocked by ACLs`;
    this.#options.log.warn({ [what]: id }, message);
    return false;
  }
}

function describe(existing: LocalService | LocalCheck): readonly [what: 'service' | 'check', id: string] {
  return 'value' in existing ? ['service', existing.value.id] : ['check', existing.definition.checkId];
}
