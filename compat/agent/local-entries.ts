import { err, ok, type Result } from '../../src/kernel/result.ts';
import { decodeValue, encodeValue, type CheckValue, type ServiceValue } from '../../src/state/values.ts';
import {
  decodeCheckDefinition,
  emptyCheck,
  encodeCheckDefinition,
  type CheckDefinition,
} from '../checks/definition.ts';
import type { CheckResult } from '../checks/output-throttle.ts';
import { checkType } from '../checks/probe.ts';
import { isCheckStatus } from '../checks/thresholds.ts';
import { timesOf } from '../wire/catalog-decode.ts';
import { formatGoDuration, type Nanoseconds } from '../wire/go-duration.ts';
import type { JsonObject } from '../wire/go-json.ts';
import type { Source } from './agent-port.ts';

/** A service of the agent. */
export interface LocalService {
  readonly value: ServiceValue;
  readonly source: Source;
  /** Secret that it was registered with; '': none. */
  readonly token: string;
}

/** A check of the agent, with the result that the catalog has. */
export interface LocalCheck {
  readonly definition: CheckDefinition;
  /** Created by maintenance mode. Nothing runs for it. */
  readonly maintenance: boolean;
  readonly source: Source;
  readonly published: CheckResult;
  /** Secret that it was registered with; '': none. */
  readonly token: string;
}

/** The catalog entry of a check. It contains the name and tags of the check's service, if it has one. */
export function checkValueOf(node: string, check: LocalCheck, service: ServiceValue | undefined): CheckValue {
  const { definition, maintenance, published } = check;
  return {
    node,
    checkId: definition.checkId,
    name: definition.name,
    status: published.status,
    notes: definition.notes,
    output: published.output,
    serviceId: definition.serviceId,
    serviceName: service?.service ?? '',
    serviceTags: service?.tags ?? [],
    type: maintenance ? 'maintenance' : checkType(definition),
    definition: '',
    ...timesOf(shownTime(definition.intervalNs, definition), shownTime(definition.timeoutNs, definition)),
  };
}

/** As in Consul, a time that is not set is `0s` for a check that was registered by itself, and else empty. */
function shownTime(ns: Nanoseconds, { isStandalone }: CheckDefinition): string {
  return ns === 0 && isStandalone !== true ? '' : formatGoDuration(ns);
}

/** The result of a check before its first run: the earlier one, else the registered status, else critical. */
export function firstResult(definition: CheckDefinition, before: CheckResult | undefined): CheckResult {
  if (before !== undefined) return before;
  const { status } = definition;
  return { status: isCheckStatus(status) ? status : 'critical', output: '' };
}

// The values of the agent's registers. Fields that are added later need a default when they are read.

export function encodeLocalService(value: ServiceValue): Uint8Array {
  return encodeValue(value);
}

export function decodeLocalService(bytes: Uint8Array, node: string): ServiceValue {
  return { ...decodeValue<ServiceValue>(bytes), node };
}

interface StoredCheck {
  readonly definition: JsonObject;
  readonly maintenance: boolean;
  readonly isStandalone?: boolean;
}

export function encodeLocalCheck(check: Pick<LocalCheck, 'definition' | 'maintenance'>): Uint8Array {
  const stored: StoredCheck = {
    definition: encodeCheckDefinition(check.definition),
    maintenance: check.maintenance,
    ...(check.definition.isStandalone === true && { isStandalone: true }),
  };
  return encodeValue(stored);
}

export function decodeLocalCheck(
  bytes: Uint8Array,
): Result<Pick<LocalCheck, 'definition' | 'maintenance'>, string> {
  const { definition, maintenance, isStandalone } = decodeValue<StoredCheck>(bytes, { maintenance: false });
  const decoded = decodeCheckDefinition(definition, 'stored');
  if (!decoded.ok) return err(decoded.error);
  return ok({
    definition: { ...decoded.value, ...(isStandalone === true && { isStandalone }) },
    maintenance,
  });
}

export const nodeMaintenanceId = '_node_maintenance';
const serviceMaintenancePrefix = '_service_maintenance:';

export function maintenanceId(serviceId: string | undefined): string {
  return serviceId === undefined ? nodeMaintenanceId : serviceMaintenancePrefix + serviceId;
}

export function isMaintenanceId(checkId: string): boolean {
  return checkId === nodeMaintenanceId || checkId.startsWith(serviceMaintenancePrefix);
}

/** The critical check that maintenance mode adds, with Consul's texts. */
export function maintenanceCheck(serviceId: string | undefined, reason: string): LocalCheck {
  const what = serviceId === undefined ? 'node' : 'service';
  return {
    definition: {
      ...emptyCheck,
      checkId: maintenanceId(serviceId),
      name: serviceId === undefined ? 'Node Maintenance Mode' : 'Service Maintenance Mode',
      notes:
        reason ||
        `Maintenance mode is enabled for this ${what}, but no reason was provided. This is a default message.`,
      serviceId: serviceId ?? '',
      status: 'critical',
    },
    maintenance: true,
    source: 'api',
    published: { status: 'critical', output: '' },
    token: '',
  };
}
