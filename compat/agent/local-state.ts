import { checkValue, getCheck, getService, serviceValue } from '../../src/state/catalog/catalog.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { ReadView, Row } from '../../src/state/store.ts';
import { decodeValue, type CheckValue } from '../../src/state/values.ts';
import type { CheckDefinition } from '../checks/definition.ts';
import type { CheckResult } from '../checks/output-throttle.ts';
import { isCheckStatus } from '../checks/thresholds.ts';
import { checkWithoutService, type Definitions } from './configured-definitions.ts';
import {
  checkValueOf,
  decodeLocalCheck,
  decodeLocalService,
  encodeLocalCheck,
  encodeLocalService,
  firstResult,
  type LocalCheck,
  type LocalService,
} from './local-entries.ts';
import { missingService } from './error-texts.ts';
import { IdMap } from './id-map.ts';
import type { Source } from './agent-port.ts';
import { AgentRegisters, tokenKey, type RegisterDelete, type RegisterPut } from './agent-registers.ts';
import { nsPerMs } from '../wire/go-duration.ts';

/** What applying the configuration's definitions removed: registers to delete, and checks to stop. */
export interface ReplacedEntries {
  readonly deletes: readonly RegisterDelete[];
  readonly droppedChecks: readonly string[];
}

/** The agent's services and checks. Running the checks is not part of this class. */
export class LocalState {
  readonly services = new IdMap<LocalService>();
  readonly checks = new IdMap<LocalCheck>();
  readonly serviceRegisters = new AgentRegisters(Kind.agentService);
  readonly checkRegisters = new AgentRegisters(Kind.agentCheck);
  readonly #view: ReadView;
  readonly #node: string;
  readonly #running: (checkId: string) => CheckResult | undefined;

  /** `running` returns the current result of a running check, which may be newer than the published one. */
  constructor(view: ReadView, node: string, running: (checkId: string) => CheckResult | undefined) {
    this.#view = view;
    this.#node = node;
    this.#running = running;
  }

  /** Loads the stored services and checks. Returns the registers that can no longer be used, with the reasons. */
  load(definitions: Definitions): readonly { readonly register: RegisterDelete; readonly why: string }[] {
    const orphans: { readonly register: RegisterDelete; readonly why: string }[] = [];
    for (const row of this.#view.range(Kind.agentService, '', undefined)) {
      if (row.value === null) continue;
      const value = decodeLocalService(row.value, this.#node);
      this.serviceRegisters.found(value.id, row.key);
      this.services.register(value.id, { value, source: 'api', token: this.#tokenOf(row) });
    }
    const configured = new Set(definitions.services.map(({ service }) => service.id));
    for (const row of this.#view.range(Kind.agentCheck, '', undefined)) {
      if (row.value === null) continue;
      const register: RegisterDelete = { kind: Kind.agentCheck, key: row.key };
      const stored = decodeLocalCheck(row.value);
      if (!stored.ok) {
        orphans.push({ register, why: stored.error });
        continue;
      }
      const { definition, maintenance } = stored.value;
      const { serviceId } = definition;
      if (serviceId !== '' && !this.services.has(serviceId) && !configured.has(serviceId)) {
        orphans.push({ register, why: missingService(serviceId) });
        continue;
      }
      const published = firstResult(definition, this.#catalogResult(definition));
      const token = this.#tokenOf(row);
      this.checkRegisters.found(definition.checkId, row.key);
      this.checks.register(definition.checkId, { definition, maintenance, source: 'api', published, token });
    }
    return orphans;
  }

  /** The token of the stored service or check. Data of old releases has none. */
  #tokenOf(row: Row): string {
    const existing = this.#view.get(Kind.registrationToken, tokenKey(row as RegisterDelete));
    return existing?.value ? decodeValue<{ readonly secret: string }>(existing.value).secret : '';
  }

  /** The last result of a check in the catalog, from which the check continues after a restart. */
  #catalogResult({ checkId, serviceId }: CheckDefinition): CheckResult | undefined {
    const row = getCheck(this.#view, this.#node, checkId);
    if (row === undefined) return undefined;
    const value = checkValue(row);
    if (value.serviceId !== serviceId || !isCheckStatus(value.status)) return undefined;
    return { status: value.status, output: value.output };
  }

  /**
   * An error for the first configured check whose service exists neither in the configuration nor as a registration;
   * undefined if there is none.
   */
  missingService(definitions: Definitions): string | undefined {
    return checkWithoutService(definitions, (id) => this.services.get(id)?.source === 'api');
  }

  /** Checks to remove when a service is registered: with `replaceChecks`, those that are not given again. */
  replacedChecks(
    serviceId: string,
    given: readonly CheckDefinition[],
    replaceChecks: boolean,
  ): readonly string[] {
    if (!replaceChecks) return [];
    const kept = new Set(given.map(({ checkId }) => checkId));
    return this.checksOf(serviceId).flatMap(([id]) => (kept.has(id) ? [] : [id]));
  }

  /** Numbers of services and of checks by kind, for `consul info`. */
  counts(): {
    readonly services: number;
    readonly checks: number;
    readonly ttls: number;
    readonly monitors: number;
  } {
    const running = [...this.checks.entries()].filter(([, { maintenance }]) => !maintenance);
    const ttls = running.filter(([, { definition }]) => definition.ttlNs > 0).length;
    const scripts = running.filter(([, { definition }]) => definition.args.length > 0).length;
    return { services: this.services.size, checks: this.checks.size, ttls, monitors: scripts };
  }

  /**
   * Takes over the services and checks of the configuration. They replace registered ones of the same id. Removes
   * those that are no longer in the configuration.
   */
  applyDefinitions(definitions: Definitions): ReplacedEntries {
    const deletes: RegisterDelete[] = [];
    const droppedChecks: string[] = [];
    const wantedServices = new Set(definitions.services.map(({ service }) => service.id));
    const wantedChecks = [
      ...definitions.services.flatMap(({ checks }) => checks),
      ...definitions.checks.map(({ check }) => check),
    ];
    const wantedCheckIds = new Set(wantedChecks.map(({ checkId }) => checkId));
    for (const [id, { source }] of [...this.services.entries()]) {
      if (source === 'config' && !wantedServices.has(id)) droppedChecks.push(...this.dropService(id));
    }
    // Checks registered on a removed service are removed with it, along with their registers.
    deletes.push(...droppedChecks.flatMap(this.checkRegisters.deletes));
    for (const [id, { source }] of [...this.checks.entries()]) {
      if (source !== 'config' || wantedCheckIds.has(id)) continue;
      this.checks.delete(id);
      droppedChecks.push(id);
    }
    for (const { service, checks, token } of definitions.services) {
      deletes.push(...this.serviceRegisters.deletes(service.id));
      this.services.register(service.id, {
        value: { ...service, node: this.#node },
        source: 'config',
        token,
      });
      for (const definition of checks) this.putCheck(definition, 'config', token);
    }
    for (const { check, token } of definitions.checks) this.putCheck(check, 'config', token);
    deletes.push(...[...wantedCheckIds].flatMap(this.checkRegisters.deletes));
    return { deletes, droppedChecks };
  }

  /**
   * Drops the results that an outage of the agent has outdated: all but those of TTLs that are longer than the outage. As in Consul,
   * a configured check then has its configured status, and a registered check is critical.
   */
  forgetResults(outageMs: number): void {
    for (const [id, check] of [...this.checks.entries()]) {
      const { definition, source } = check;
      if (definition.ttlNs / nsPerMs > outageMs) continue;
      const published = firstResult(
        definition,
        source === 'api' ? { status: 'critical', output: '' } : undefined,
      );
      this.checks.update(id, { ...check, published });
    }
  }

  /** Takes over tags that were changed in the catalog, for services with EnableTagOverride. */
  adoptTags(): void {
    for (const [id, existing] of [...this.services.entries()]) {
      if (!existing.value.enableTagOverride || !this.publishesService(id)) continue;
      const row = getService(this.#view, this.#node, id);
      if (row === undefined) continue;
      const { tags } = serviceValue(row);
      if (JSON.stringify(tags) === JSON.stringify(existing.value.tags)) continue;
      this.services.update(id, { ...existing, value: { ...existing.value, tags } });
    }
  }

  /**
   * Adds or replaces a check. As in Consul, a replaced check keeps its result, whatever status the new definition
   * has.
   */
  putCheck(definition: CheckDefinition, source: Source, token: string): LocalCheck {
    const before = this.checks.get(definition.checkId);
    let shown = before === undefined ? undefined : this.shown(before);
    // Configured checks are not stored. After a restart they continue from the catalog's result.
    if (before === undefined && source === 'config') shown = this.#catalogResult(definition);
    const existing: LocalCheck = {
      definition,
      maintenance: false,
      source,
      published: firstResult(definition, shown),
      token,
    };
    this.checks.register(definition.checkId, existing);
    return existing;
  }

  /** Removes a service and its checks. Returns the ids of the checks. */
  dropService(id: string): readonly string[] {
    const checks = this.checksOf(id).map(([checkId]) => checkId);
    for (const checkId of checks) this.checks.delete(checkId);
    this.services.delete(id);
    return checks;
  }

  checksOf(serviceId: string): readonly (readonly [string, LocalCheck])[] {
    return this.checks.sorted(({ definition }) => definition.serviceId === serviceId);
  }

  shown(check: LocalCheck): CheckResult {
    return this.#running(check.definition.checkId) ?? check.published;
  }

  /** The catalog entry of a check with its current result. */
  shownValue(check: LocalCheck): CheckValue {
    return this.publishedValue({ ...check, published: this.shown(check) });
  }

  /** The catalog entry of a check with its published result. */
  publishedValue(check: LocalCheck): CheckValue {
    const service = this.services.get(check.definition.serviceId)?.value;
    return checkValueOf(this.#node, check, service);
  }

  servicePuts({ value, token }: LocalService): readonly RegisterPut[] {
    return this.serviceRegisters.puts(value.id, encodeLocalService(value), token);
  }

  checkPuts(check: LocalCheck): readonly RegisterPut[] {
    return this.checkRegisters.puts(check.definition.checkId, encodeLocalCheck(check), check.token);
  }

  /** Whether any ids differ only in case. The catalog has one entry for them, which shows the one that was registered last. */
  get hasClashes(): boolean {
    return this.services.hasClashes || this.checks.hasClashes;
  }

  publishesService(id: string): boolean {
    return this.services.spellingsOf(id).at(-1) === id;
  }

  publishesCheck(id: string): boolean {
    const hasService = (checkId: string): boolean => {
      const serviceId = this.checks.get(checkId)?.definition.serviceId ?? '';
      return serviceId === '' || this.publishesService(serviceId);
    };
    return this.checks.spellingsOf(id).findLast(hasService) === id;
  }

  publishedServices(): readonly LocalService[] {
    return this.services
      .sorted(({ value }) => this.publishesService(value.id))
      .map(([, existing]) => existing);
  }

  publishedChecks(): readonly LocalCheck[] {
    return this.checks
      .sorted(({ definition }) => this.publishesCheck(definition.checkId))
      .map(([, existing]) => existing);
  }
}
