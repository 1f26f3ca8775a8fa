import { createHash } from 'node:crypto';
import { rmSync } from 'node:fs';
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
import type { ServiceValue } from '../../src/state/values.ts';
import { JsonDirectory } from './json-directory.ts';

// What a Consul agent keeps of registrations by API, one JSON file each. Versions 1.8 to 1.21 differ only in the files' names.
//
//   services/HASH       {Token, Service}
//   checks/HASH         {Token, Check, ChkType}; ChkType is null for maintenance
//   checks/state/HASH   {CheckID, Status, Output, Expires}, the last update of a TTL check

export interface Registrations {
  readonly services: readonly LocalService[];
  readonly checks: readonly LocalCheck[];
}

/** `expiresMs`: Unix time. */
type TtlState = CheckResult & { readonly expiresMs: number };

export interface ConsulFiles extends Registrations {
  /** By check id. */
  readonly ttls: ReadonlyMap<string, TtlState>;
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
  return consulFileReader(config)();
}

/** For reading again and again. The lists `services` and `checks`, and `ttls`, stay the same objects while their files do not change. */
export function consulFileReader(config: Config): () => ConsulFiles {
  const entries = <T>(
    what: Unmovable['what'],
    directory: string,
    decode: (fields: GoFields, config: Config) => readonly [id: string, Result<T, string>],
  ) =>
    follow(
      config,
      directory,
      (file, content): Result<T, Unmovable> => {
        const [id, decoded] = content
          ? decode(new GoFields(content, ''), config)
          : ['', err('it is no JSON object')];
        return decoded.ok ? decoded : err({ what, id, file, why: decoded.error });
      },
      (all) => ({
        movable: all.flatMap((each) => (each.ok ? [each.value] : [])),
        unmovable: all.flatMap((each) => (each.ok ? [] : each.error)),
      }),
    );
  const [readServices, readChecks] = [
    entries('service', servicesDir, decodeService),
    entries('check', checksDir, decodeCheck),
  ];
  const readTtls = follow(
    config,
    statesDir,
    (_, content) => decodeTtl(content),
    (all) => new Map(all.flat()),
  );
  return () => {
    // Services are read before checks. Consul writes a service after its checks, so no service is seen without them.
    const [services, checks] = [readServices(), readChecks()];
    const unmovable = [...services.unmovable, ...checks.unmovable];
    return { services: services.movable, checks: checks.movable, ttls: readTtls(), unmovable };
  };
}

/** `gather` runs again only when a file has changed. */
function follow<T, All>(
  { dataDir = '' }: Config,
  name: string,
  decode: (file: string, content: JsonObject | undefined) => T,
  gather: (all: readonly T[]) => All,
): () => All {
  const directory = new JsonDirectory(join(dataDir, name), decode);
  let last: { readonly all: readonly T[]; readonly gathered: All } | undefined;
  return () => {
    const all = directory.read();
    if (last?.all !== all) last = { all, gathered: gather(all) };
    return last.gathered;
  };
}

function decodeTtl(content: JsonObject | undefined): readonly (readonly [string, TtlState])[] {
  const state = new GoFields(content ?? null, '');
  const status = state.string('Status');
  // Consul rounds the time down to a second.
  const expiresMs = (state.int('Expires') + 1) * 1000;
  return isCheckStatus(status)
    ? [[state.string('CheckID'), { status, output: state.string('Output'), expiresMs }]]
    : [];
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
 * Replaces Consul's registrations, for an agent that is started next. Files that no light agent has taken stay. For entries from
 * the configuration, only the state of TTL checks is written.
 */
export function writeConsulFiles(config: Config, { services, checks }: Registrations, nowMs: number): void {
  const stale = new Set(
    [servicesDir, checksDir, statesDir].flatMap((each) =>
      new JsonDirectory(join(config.dataDir ?? '', each), (file) => file).read(),
    ),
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
