import type { Caller } from '../../compat/acl/access-control.ts';
import type {
  MigrationAnswer,
  MigrationOrder,
  MigrationQuestion,
} from '../../compat/routes/grapevine/migration-port.ts';
import { deniedText, readsCatalog, readsEverything } from '../../compat/acl/rights.ts';
import type { Overview } from '../gates/gate-overview.ts';
import type { Plan, PlanProgress } from '../operators/plan.ts';
import type { Verification } from '../operators/report/verification.ts';
import type { Gate } from '../gates/gates.ts';
import type { StepReport } from '../steps/step-coordinator.ts';
import type { GatewayAnswer, RuleStatus, StatusBody } from '../status.ts';

// Operators see the names of keys, nodes and services that their token may read at Consul. Counts are of all: they are what
// a step is decided by. Answers may come from a gateway of another release, so each field may be missing.

/** What an operator is shown of a response that the migration made with the migration token. */
export function shownTo(
  caller: Caller,
  what: MigrationQuestion | MigrationOrder,
  answer: MigrationAnswer,
): MigrationAnswer {
  if (caller.shares === '' || answer.status >= 400) return answer;
  const show = forms[what];
  return show === undefined ? answer : { ...answer, body: show(answer.body as never, caller) };
}

/** Why a caller may not give an order that writes these keys at Consul; undefined: it may. */
export function lacksForKeys(caller: Caller, keys: readonly string[]): string | undefined {
  const lacking = keys.find((key) => !caller.rights.allows('key', key, 'write'));
  return lacking === undefined ? undefined : deniedText(caller, 'key', 'write', lacking);
}

const hidden = '<hidden>';

const forms: Partial<Record<MigrationQuestion | MigrationOrder, (body: never, caller: Caller) => unknown>> = {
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
    ...(body.hosts?.left && {
      hosts: {
        ...body.hosts,
        left: {
          ...body.hosts.left,
          names: body.hosts.left.names.filter((name) => caller.rights.allows('node', name, 'read')),
        },
      },
    }),
  }),
  gates: (body: Overview, caller) => ({
    ...body,
    rules: body.rules.map((rule) => ({
      ...rule,
      ways: rule.ways.map((way) => ({ ...way, gates: gatesShown(way.gates, caller) })),
    })),
  }),
  step: (body: StepReport, caller) => ({ ...body, gates: gatesShown(body.gates, caller) }),
  plan: (body: Plan | PlanProgress | null, caller) =>
    body === null || !('prefixes' in body) ? body : planShown(body, caller),
  quarantine: (body: readonly { readonly key: string }[], caller) =>
    body.filter(({ key }) => sees(caller, key)),
  verify: (body: Verification, caller) => ({
    ...body,
    keys: body.keys.filter((key) => sees(caller, key)),
    catalog: body.catalog && {
      ...body.catalog,
      entries: body.catalog.entries.filter(() => readsCatalog(caller)),
    },
  }),
};

/** Whether a problem of replication names services or keys, some of which the caller may not read. */
function hidesIn(problem: string, caller: Caller): boolean {
  return /of the catalog cannot be copied|refuses the value of/.test(problem) && !readsEverything(caller);
}

function withoutNames(text: string): string {
  return text.replaceAll(/"(?:[^"\\]|\\.)*"/g, hidden);
}

function planShown(plan: Plan, caller: Caller): Plan {
  const shown = (line: string): string => (readsEverything(caller) ? line : withoutNames(line));
  return {
    ...plan,
    ...(plan.needs && { needs: plan.needs.map((need) => ({ ...need, what: shown(need.what) })) }),
    ...(plan.leftBehind && !readsCatalog(caller) && { leftBehind: plan.leftBehind.map(withoutNames) }),
    ...(plan.settings &&
      !readsAgents(caller) && {
        settings: plan.settings.map((line) => line.replace(/ = .*/, ` = ${hidden}`)),
      }),
    prefixes: plan.prefixes.filter(({ prefix }) => sees(caller, prefix)),
    ...(plan.locks && {
      locks: {
        ...plan.locks,
        some: plan.locks.some
          .filter(({ key }) => sees(caller, key))
          .map((lock) =>
            caller.rights.allows('session', lock.node, 'read')
              ? lock
              : { ...lock, node: hidden, sessionName: hidden, ttl: '' },
          ),
      },
    }),
    remarks: plan.remarks.map((remark) => ({
      ...remark,
      some: remark.some.filter((key) => sees(caller, key)),
    })),
    blind: plan.blind.map(shown),
  };
}

/** A rule's replication in either direction. */
type Replication = NonNullable<RuleStatus['tail' | 'reverse']>;

/** Filters the parts of a status that name keys: writes that bypassed the gateways, and keys that cannot be copied. */
function statusShown(gateway: GatewayAnswer, caller: Caller): GatewayAnswer {
  if (!gateway.status) return gateway;
  const { parts, rules } = gateway.status;
  const seen = <T extends { readonly key: string }>(some: readonly T[]): readonly T[] =>
    some.filter(({ key }) => sees(caller, key));
  const shown = <T extends Replication>(side: T): T => ({
    ...side,
    ...(side.uncopied && { uncopied: { ...side.uncopied, some: seen(side.uncopied.some) } }),
    ...(side.problem && hidesIn(side.problem, caller) && { problem: withoutNames(side.problem) }),
  });
  const status = {
    ...gateway.status,
    ...(parts?.bypass?.some && {
      parts: { ...parts, bypass: { ...parts.bypass, some: seen(parts.bypass.some) } },
    }),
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
  return gates.map(({ keys = [], namesCatalog, ...gate }) => ({
    ...gate,
    detail: keys
      .filter((key) => !sees(caller, key))
      .reduce(
        (text, key) => text.replaceAll(JSON.stringify(key), hidden),
        (namesCatalog && !readsCatalog(caller)) || hidesIn(gate.detail, caller)
          ? withoutNames(gate.detail)
          : gate.detail,
      ),
  }));
}

/** Consul shows the settings of its servers to such a token. */
function readsAgents({ rights }: Caller): boolean {
  return rights.allows('agent', '', 'read');
}

function sees({ rights }: Caller, key: string): boolean {
  return rights.allows('key', key, 'read');
}
