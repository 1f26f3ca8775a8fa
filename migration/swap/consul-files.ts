import { createHash } from 'node:crypto';
import { readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import {
  checkValueOf,
  isMaintenanceId,
  maintenanceCheck,
  firstResult,
  type LocalCheck,
  type LocalService,
} from '../../compat/agent/local-entries.ts';
import { validateService } from '../../compat/agent/registration.ts';
import { decodeCheckDefinition, encodeCheckDefinition } from '../../compat/checks/definition.ts';
import type { CheckResult } from '../../compat/checks/output-throttle.ts';
import { isCheckStatus } from '../../compat/checks/thresholds.ts';
import { validateCheck } from '../../compat/checks/validate.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { parseServiceExtra } from '../../compat/wire/catalog-extra.ts';
import { renderNodeService } from '../../compat/wire/catalog-json.ts';
import { nsPerMs } from '../../compat/wire/go-duration.ts';
import { GoFields, isJsonObject, parseJson, renderJson, type JsonObject } from '../../compat/wire/go-json.ts';
import { withoutEmptyNewFields } from '../reverse/rules/older-source.ts';
import { replaceFile } from '../../src/io/host/replace-file.ts';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import type { ServiceValue } from '../../src/state/values.ts';

// What a Consul agent keeps of registrations by API, one JSON file each. Versions 1.8 to 1.21 differ only in the files' names.
//
//   services/HASH       {Token, Service}
//   checks/HASH         {Token, Check, ChkType}; ChkType is null for maintenance
//   checks/state/HASH   {CheckID, Status, Output, Expires}, the last update of a TTL check

export interface Registrations {
  readonly services: readonly LocalService[];
  readonly checks: readonly LocalCheck[];
}

export interface ConsulFiles extends Registrations {
  /** By check id. `expiresMs`: Unix time. */
  readonly ttls: ReadonlyMap<string, CheckResult & { readonly expiresMs: number }>;
  /** What a light agent cannot run. `id` is '' for a file that is no registration. */
  readonly unmovable: readonly Unmovable[];
}

export interface Unmovable {
  readonly what: 'service' | 'check';
  readonly id: string;
  readonly file: string;
  readonly why: string;
}

type Config = Pick<AgentConfig, 'dataDir' | 'nodeName' | 'checks'>;

const [servicesDir, checksDir, statesDir] = ['services', 'checks', join('checks', 'state')];

/** May be called while Consul's agent runs. @throws StartupError if a file cannot be read */
export function readConsulFiles(config: Config): ConsulFiles {
  const unmovable: Unmovable[] = [];
  const movable = <T>(
    what: Unmovable['what'],
    directory: string,
    decode: (fields: GoFields, config: Config) => readonly [id: string, Result<T, string>],
  ): readonly T[] =>
    filesIn(config, directory).flatMap(({ file, content }) => {
      const [id, decoded] = content
        ? decode(new GoFields(content, ''), config)
        : ['', err('it is no JSON object')];
      if (!decoded.ok) unmovable.push({ what, id, file, why: decoded.error });
      return decoded.ok ? [decoded.value] : [];
    });
  // Services are read before checks. Consul writes a service after its checks, so no service is seen without them.
  const services = movable('service', servicesDir, decodeService);
  const checks = movable('check', checksDir, decodeCheck);
  const ttls = filesIn(config, statesDir).flatMap(({ content = null }) => {
    const state = new GoFields(content, '');
    const status = state.string('Status');
    // Consul rounds the time down to a second.
    const expiresMs = (state.int('Expires') + 1) * 1000;
    const result = isCheckStatus(status) && { status, output: state.string('Output'), expiresMs };
    return result ? [[state.string('CheckID'), result] as const] : [];
  });
  return { services, checks, ttls: new Map(ttls), unmovable };
}

/** Why a service needs Consul's mesh; undefined if it does not. */
export function meshProblem({ extra }: Pick<ServiceValue, 'extra'>): string | undefined {
  const { kind, connect } = parseServiceExtra(extra);
  if (kind !== '') return `it is a ${kind}, and there is no service mesh`;
  return connect.includes('"Native":true') ? 'it is Connect-native, and there is no service mesh' : undefined;
}

function decodeService(
  file: GoFields,
  { nodeName }: Config,
): readonly [string, Result<LocalService, string>] {
  const raw = file.raw('Service') ?? null;
  if (!isJsonObject(raw)) return ['', err('it has no service')];
  const id = new GoFields(raw, '').string('ID');
  const valid = validateService({ ...raw, Name: raw['Service'] ?? '' }, 'api', { remoteScripts: false });
  if (!valid.ok) return [id, err(valid.error.body)];
  const value = { ...valid.value.service, node: nodeName };
  const problem = meshProblem(value);
  return [
    id,
    problem === undefined ? ok({ value, source: 'api', token: file.string('Token') }) : err(problem),
  ];
}

function decodeCheck(file: GoFields, { checks }: Config): readonly [string, Result<LocalCheck, string>] {
  const check = new GoFields(file.raw('Check') ?? null, '');
  const [checkId, serviceId, notes] = [
    check.string('CheckID'),
    check.string('ServiceID'),
    check.string('Notes'),
  ];
  if (isMaintenanceId(checkId)) return [checkId, ok(maintenanceCheck(serviceId || undefined, notes))];
  const decoded = decodeCheckDefinition(file.raw('ChkType') ?? null, 'service-check');
  if (!decoded.ok) return [checkId, decoded];
  const { h2ping, h2pingPlain } = decoded.value;
  const valid = validateCheck(
    {
      ...decoded.value,
      checkId,
      serviceId,
      notes,
      name: check.string('Name'),
      h2pingPlain: h2ping !== '' && h2pingPlain,
    },
    { remoteScripts: checks.enableScriptChecks },
  );
  if (!valid.ok) return [checkId, err(valid.error.body)];
  // Consul shows an interval that is not set only for a check that was registered by itself.
  const definition = { ...valid.value, isStandalone: serviceId === '' || check.string('Interval') === '0s' };
  const published = firstResult(definition, undefined);
  return [
    checkId,
    ok({ definition, maintenance: false, source: 'api', published, token: file.string('Token') }),
  ];
}

/**
 * Replaces Consul's registrations, for an agent that is started next. Files that no light agent has taken stay. Of entries from
 * the configuration only the state of TTL checks is written.
 */
export function writeConsulFiles(config: Config, { services, checks }: Registrations, nowMs: number): void {
  const stale = new Set(
    [servicesDir, checksDir, statesDir].flatMap((each) => filesIn(config, each).map(({ file }) => file)),
  );
  for (const { file } of readConsulFiles(config).unmovable) stale.delete(file);
  const write = (directory: string, id: string, content: JsonObject): void => {
    // The name that 1.8 uses. Later versions find it, and rename the file.
    const file = join(config.dataDir ?? '', directory, createHash('md5').update(id).digest('hex'));
    replaceFile(file, renderJson(content));
    stale.delete(file);
  };
  for (const { value, token } of services.filter(({ source }) => source === 'api')) {
    // Consul 1.8 drops a service that has a field of later versions.
    const parsed = parseJson(renderNodeService(value, { createIndex: 0, modifyIndex: 0 }));
    write(servicesDir, value.id, {
      Token: token,
      Service: parsed.ok && isJsonObject(parsed.value) ? withoutEmptyNewFields(parsed.value) : null,
      Source: 'remote',
    });
  }
  for (const check of checks) {
    const { definition, maintenance, source, published, token } = check;
    const { checkId: CheckID, name: Name, notes: Notes, serviceId: ServiceID, ttlNs } = definition;
    if (ttlNs > 0) {
      const Expires = Math.floor((nowMs + ttlNs / nsPerMs) / 1000);
      write(statesDir, CheckID, { CheckID, Status: published.status, Output: published.output, Expires });
    }
    if (source !== 'api') continue;
    const {
      type: Type,
      interval: Interval = '',
      timeout: Timeout = '',
    } = checkValueOf(config.nodeName, check, undefined);
    const { ServiceID: _, H2PingPlain, ...type } = encodeCheckDefinition(definition);
    write(checksDir, CheckID, {
      Check: {
        Node: config.nodeName,
        CheckID,
        Name,
        Notes,
        ServiceID,
        Status: 'critical',
        Type,
        Interval,
        Timeout,
      },
      ChkType: maintenance
        ? null
        : { ...type, ...(definition.h2ping !== '' && { H2PingUseTLS: H2PingPlain !== true }) },
      Token: token,
      Source: 'remote',
    });
  }
  for (const file of stale) rmSync(file);
}

/** Without temporary files, and without those that Consul removes meanwhile. */
function filesIn(
  { dataDir = '' }: Config,
  directory: string,
): readonly { file: string; content: JsonObject | undefined }[] {
  const path = join(dataDir, directory);
  const names = ifThere(path, () => readdirSync(path))?.filter((name) => /^[\da-f]+$/.test(name)) ?? [];
  return names.toSorted().flatMap((name) => {
    const file = join(path, name);
    const text = ifThere(file, () => readFileSync(file, 'utf8'));
    if (text === undefined) return [];
    const parsed = parseJson(text);
    return [{ file, content: parsed.ok && isJsonObject(parsed.value) ? parsed.value : undefined }];
  });
}

function ifThere<T>(path: string, read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT') return undefined;
    throw new StartupError(
      `cannot read ${path} (${code}): run the swap as the user that runs Consul's agent`,
    );
  }
}
