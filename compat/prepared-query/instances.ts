import type { Steps } from '../../src/kernel/steps.ts';
import { IndexMax, instancesOf, withChecks, type InstanceWithChecks } from '../../src/state/catalog/reads.ts';
import type { RowView } from '../../src/state/store.ts';
import type { Dependencies } from '../../src/state/topics.ts';
import type { CheckValue, NodeValue, ServiceQuery, ServiceValue } from '../../src/state/values.ts';
import { decodeCheck, decodeNode, decodeService } from '../wire/catalog-decode.ts';
import { renderCheck, renderNode, renderNodeService } from '../wire/catalog-json.ts';
import { GoFields, renderJson, type JsonObject } from '../wire/go-json.ts';

/** An instance of a service with its node, and the checks of both. */
export interface CheckedInstance {
  readonly node: NodeValue;
  readonly service: ServiceValue;
  readonly checks: readonly CheckValue[];
  /** As in `/v1/health/service/`, where lists are not `null` when they are empty. */
  readonly json: () => string;
}

/** All instances of a service in this replica. */
export function* instancesHere(
  view: RowView,
  dependencies: Dependencies,
  service: string,
  datacenter: string,
): Steps<readonly CheckedInstance[]> {
  const index = new IndexMax();
  const instances = yield* withChecks(view, index, yield* instancesOf(view, dependencies, index, service));
  return checkedInstances(instances, datacenter);
}

/** A service of another datacenter in the local copy, as one token sees it. */
export interface CopiedService {
  readonly ageMs: number;
  /** Its home is known not to respond. */
  readonly isHomeSilent: boolean;
  instances(): readonly CheckedInstance[] | Promise<readonly CheckedInstance[]>;
}

export function checkedInstances(
  instances: readonly InstanceWithChecks[],
  datacenter: string,
): readonly CheckedInstance[] {
  return instances.map(({ row, value, node, checks }) => {
    return {
      node: node.value,
      service: value,
      checks: checks.map((check) => check.value),
      json: () => {
        const shown = checks.map((check) => renderCheck(check.value, check.row, 'null')).join(',');
        return (
          `{"Node":${renderNode(node.value, datacenter, node.row)},"Service":${renderNodeService(value, row, 'null')},` +
          `"Checks":${shown === '' ? 'null' : `[${shown}]`}}`
        );
      },
    };
  });
}

/** An entry of `/v1/health/service/` of another datacenter; undefined if it is malformed. */
export function instanceOf(entry: JsonObject): CheckedInstance | undefined {
  const fields = new GoFields(entry, 'CheckServiceNode');
  const nodeFields = fields.object('Node', 'Node');
  const serviceFields = fields.object('NodeService', 'Service');
  if (nodeFields === undefined || serviceFields === undefined) return undefined;
  const node = decodeNode(nodeFields, 'Meta');
  const service = decodeService(serviceFields, node.node);
  const checks = fields.array('Checks').flatMap((each) => {
    const check = new GoFields(each, 'HealthCheck');
    const value = decodeCheck(check, node.node, false);
    return check.problem === undefined ? [value] : [];
  });
  const problem = fields.problem ?? nodeFields.problem ?? serviceFields.problem;
  return problem === undefined ? { node, service, checks, json: () => renderJson(entry) } : undefined;
}

/** Whether an instance is what a query looks for, and healthy enough. */
export function isWanted({ node, service, checks }: CheckedInstance, query: ServiceQuery): boolean {
  const { onlyPassing, ignoreCheckIds } = query;
  const isSick = checks.some(
    ({ checkId, status }) =>
      (onlyPassing ? status !== 'passing' : status === 'critical') &&
      ignoreCheckIds?.includes(checkId) !== true,
  );
  return (
    !isSick &&
    hasMeta(node.meta, query.nodeMeta) &&
    hasMeta(service.meta, query.serviceMeta) &&
    hasTags(service.tags, query.tags ?? [])
  );
}

function hasMeta(meta: NodeValue['meta'], wanted: ServiceQuery['nodeMeta']): boolean {
  return Object.entries(wanted ?? {}).every(
    ([name, value]) => meta !== null && Object.hasOwn(meta, name) && meta[name] === value,
  );
}

/** Tags are compared without case. `!tag` is one that an instance must not have. */
function hasTags(tags: readonly string[], wanted: readonly string[]): boolean {
  if (wanted.length === 0) return true;
  const present = new Set(tags.map((tag) => tag.toLowerCase()));
  return wanted
    .map((tag) => tag.toLowerCase())
    .every((tag) => (tag.startsWith('!') ? !present.has(tag.slice(1)) : present.has(tag)));
}
