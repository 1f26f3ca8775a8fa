import { isUnrestricted, type Caller } from '../../compat/acl/access-control.ts';
import type {
  MigrationAnswer,
  MigrationCommand,
  MigrationQuestion,
} from '../../compat/routes/grapevine/migration-port.ts';
import { deniedText, readsCatalog, readsEverything } from '../../compat/acl/permissions.ts';
import { isNodeName } from '../../compat/incident/client-host.ts';
import type { Overview } from '../gates/gate-overview.ts';
import type { Plan, PlanProgress } from '../operators/plan.ts';
import type { Verification } from '../operators/report/verification.ts';
import type { Gate } from '../gates/gates.ts';
import type { StepReport } from '../steps/step-coordinator.ts';
import type { GatewayAnswer, HostCounts, RuleStatus, StatusBody } from '../status.ts';
import { hidden } from '../ports/naming.ts';
import { summaryOf, unknownCause, type Cause } from '../ports/problem.ts';
import type { Report } from '../report/model.ts';

// Operators see the names of keys, nodes and services that their token may read at Consul. Counts are of all: they are what
// a step is decided by. Responses may come from a gateway of another release, so each field may be missing. A text whose
// names are not known is shown only to a token that may read everything.

/** What an operator is shown of a response that the migration made with the migration token. */
export function shownTo(
  caller: Caller,
  what: MigrationQuestion | MigrationCommand,
  answer: MigrationAnswer,
): MigrationAnswer {
  if (isUnrestricted(caller) || answer.status >= 400) return answer;
  const show = forms[what];
  return show === undefined ? answer : { ...answer, body: show(answer.body as never, caller) };
}

/** Why a caller may not give a request that writes these keys at Consul; undefined: it may. */
export function lacksForKeys(caller: Caller, keys: readonly string[]): string | undefined {
  const lacking = keys.find((key) => !caller.permissions.allows('key', key, 'write'));
  return lacking === undefined ? undefined : deniedText(caller, 'key', 'write', lacking);
}

const forms: Partial<Record<MigrationQuestion | MigrationCommand, (body: never, caller: Caller) => unknown>> =
  {
    status: (body: Partial<StatusBody>, caller) => ({
      ...body,
      ...(body.settings &&
        !readsAgents(caller) && {
          settings: {
            ...body.settings,
            missing: body.settings.missing.map((each) => ({ ...each, value: hidden })),
            advised: body.settings.advised?.map((each) => ({ ...each, value: hidden })),
          },
        }),
      gateways: body.gateways?.map((gateway) => statusShown(gateway, caller)),
      ...(body.hosts && {
        hosts: {
          ...body.hosts,
          left: nodesShown(body.hosts.left, caller),
          prefixed: nodesShown(body.hosts.prefixed, caller),
        },
      }),
    }),
    gates: (body: Overview, caller) => ({
      ...body,
      rules: body.rules.map((rule) => ({
        ...rule,
        sweep: rule.sweep && failureShown(rule.sweep, caller),
        ways: rule.ways.map((way) => ({ ...way, gates: gatesShown(way.gates, caller) })),
      })),
    }),
    step: (body: StepReport, caller) => ({
      ...body,
      gates: gatesShown(body.gates, caller),
      ...(body.result === 'called-off' && {
        message: textShown(body.message, body.cause, caller, 'the step was aborted'),
      }),
    }),
    report: (body: Report, caller) => ({
      ...body,
      coverage: {
        ...body.coverage,
        sweeps: body.coverage.sweeps?.map((sweep) => failureShown(sweep, caller)),
      },
      marks: body.marks?.map((mark) =>
        publicMarks.has(mark.what) || readsEverything(caller) ? mark : { ...mark, detail: hidden },
      ),
    }),
    plan: (body: Plan | PlanProgress | null, caller) =>
      body === null || !('prefixes' in body) ? body : planShown(body, caller),
    quarantine: (body: readonly { readonly key: string }[], caller) =>
      body.filter(({ key }) => sees(caller, key)),
    verify: (body: Verification, caller) => ({
      ...body,
      keys: body.keys.filter((key) => sees(caller, key)),
      catalog: body.catalog && {
        ...failureShown(body.catalog, caller),
        entries: body.catalog.entries.filter(() => readsCatalog(caller)),
      },
    }),
  };

/** The marks of a report, and the fields of a status's parts, whose texts name no key, node or service. */
const publicMarks = new Set('step pause resume rehearsal other-cluster gateway-up gateway-down'.split(' '));
const publicFields = new Set(
  'of kind prefix phase mode rollback paused looksAt throttledBy address trouble inTrouble id seenId expected found version datacenter'.split(
    ' ',
  ),
);

function textShown(
  text: string,
  cause: Cause | null | undefined,
  caller: Caller,
  summary = summaryOf(cause ?? unknownCause),
): string {
  const names = cause?.names;
  const mayRead =
    names === 'catalog'
      ? readsCatalog(caller)
      : (names?.every((key) => sees(caller, key)) ?? readsEverything(caller));
  return mayRead ? text : `${summary}; a token that may read all keys, nodes and services is shown more`;
}

function failureShown<T extends { readonly failure: string }>(sweep: T, caller: Caller): T {
  return { ...sweep, failure: sweep.failure && textShown(sweep.failure, { kind: 'unreadable' }, caller) };
}

function nodesShown(
  nodes: HostCounts['left'] | undefined,
  { permissions }: Caller,
): HostCounts['left'] | undefined {
  return nodes && { ...nodes, names: nodes.names.filter((name) => permissions.allows('node', name, 'read')) };
}

/** Parts report what they like, so every text is hidden unless its field is known. An entry about a key stays or goes as a whole. */
function partShown(value: unknown, caller: Caller): unknown {
  if (typeof value === 'string') return hidden;
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value))
    return value.map((each) => partShown(each, caller)).filter((each) => each !== undefined);
  if ('key' in value) return sees(caller, String(value.key)) ? value : undefined;
  return Object.fromEntries(
    Object.entries(value).map(([name, each]) => [
      name,
      publicFields.has(name) ? each : partShown(each, caller),
    ]),
  );
}

function planShown({ redacted, ...plan }: Plan, caller: Caller): Omit<Plan, 'redacted'> {
  const { permissions } = caller;
  const readsEntries =
    readsCatalog(caller) &&
    permissions.allowsEvery('query', 'read') &&
    permissions.allowsEvery('session', 'read');
  return {
    ...plan,
    ...(!permissions.allowsPlain('acl', 'read') && { access: redacted.access }),
    ...(!readsEverything(caller) && { needs: redacted.needs }),
    ...(!readsEntries && { leftBehind: redacted.leftBehind }),
    ...(!readsAgents(caller) && {
      settings: plan.settings.map((line) => line.replace(/ = .*/, ` = ${hidden}`)),
    }),
    ...(plan.refusedEndpointHosts && {
      refusedEndpointHosts: Object.fromEntries(
        Object.entries(plan.refusedEndpointHosts).map(([path, hosts]) => [
          path,
          hosts.filter((host) =>
            isNodeName(host)
              ? permissions.allows('node', host, 'read')
              : permissions.allowsEvery('node', 'read'),
          ),
        ]),
      ),
    }),
    prefixes: plan.prefixes.filter(({ prefix }) => sees(caller, prefix)),
    locks: {
      ...plan.locks,
      some: plan.locks.some
        .filter(({ key }) => sees(caller, key))
        .map((lock) =>
          caller.permissions.allows('session', lock.node, 'read')
            ? lock
            : { ...lock, node: hidden, sessionName: hidden, ttl: '' },
        ),
    },
    remarks: plan.remarks.map((remark) => ({
      ...remark,
      some: remark.some.filter((key) => sees(caller, key)),
    })),
    blind: [...new Set(plan.blind.map((line) => textShown(line, { kind: 'unreadable' }, caller)))],
  };
}

/** A rule's replication in either direction. */
type Replication = NonNullable<RuleStatus['tail' | 'reverse']>;

function statusShown(gateway: GatewayAnswer, caller: Caller): object {
  if (!gateway.status || readsEverything(caller)) return gateway;
  const { parts, rules, steps } = gateway.status;
  const shown = ({ cause, ...side }: Replication): object => ({
    ...side,
    uncopied: partShown(side.uncopied, caller),
    ...('leftOut' in side && { leftOut: partShown(side.leftOut, caller) }),
    problem: side.problem && textShown(side.problem, cause, caller),
    ...('breaker' in side &&
      side.breaker && { breaker: textShown(side.breaker, { kind: 'deletions' }, caller) }),
  });
  const status = {
    ...gateway.status,
    parts: partShown(parts, caller),
    steps: steps && { ...steps, lastMove: steps.lastMove && hidden },
    ...(rules && {
      rules: rules.map((rule) => ({
        ...rule,
        ...(rule.tail && { tail: shown(rule.tail) }),
        ...(rule.reverse && { reverse: shown(rule.reverse) }),
      })),
    }),
  };
  return { ...gateway, status };
}

function gatesShown(gates: readonly Gate[], caller: Caller): readonly Gate[] {
  return gates.map(({ keys, namesCatalog, redacted = hidden, cause, ...gate }) => {
    // A gate without a row has no question, and does not say whether it quotes a problem.
    const isUntold = gate.state !== 'green' && gate.question === undefined && !keys && !namesCatalog;
    if (cause || isUntold) return { ...gate, detail: textShown(gate.detail, cause, caller) };
    const detail = (keys ?? [])
      .filter((key) => !sees(caller, key))
      .reduce(
        (text, key) => text.replaceAll(JSON.stringify(key), hidden),
        namesCatalog && !readsCatalog(caller) ? redacted : gate.detail,
      );
    return { ...gate, detail };
  });
}

/** Consul shows the settings of its servers to such a token. */
function readsAgents({ permissions }: Caller): boolean {
  return permissions.allows('agent', '', 'read');
}

function sees({ permissions }: Caller, key: string): boolean {
  return permissions.allows('key', key, 'read');
}
