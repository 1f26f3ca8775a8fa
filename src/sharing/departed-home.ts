import type { Steps } from '../kernel/steps.ts';
import type { FeedChange } from '../state/sharing/commands.ts';
import type { SharedInstance } from '../state/sharing/copied-services.ts';
import type { Follow } from '../state/sharing/settings.ts';
import { decodeValue, encodeValue, type CheckValue } from '../state/values.ts';
import type { RowSource } from './row-sources.ts';

// What becomes of a copy when the last gateway of its home has left. Unlike a cut, that is announced.

const departedHealth: Omit<CheckValue, 'node'> = {
  checkId: 'serfHealth',
  name: 'Serf Health Status',
  status: 'critical',
  notes: '',
  output: 'The last gateway of this datacenter has left',
  serviceId: '',
  serviceName: '',
  serviceTags: [],
  type: '',
  definition: '',
};

export function departedText({ home, feed }: Pick<Follow, 'home' | 'feed'>): string {
  const flag = feed.of === 'keys' ? `-keys=${feed.prefix}` : `-${feed.of}`;
  const effect = feed.of === 'services' ? ', so its instances are critical' : '';
  return `the last gateway of ${home} has left${effect}. If ${home} is retired, run "grapevine follow -stop ${home} ${flag}"`;
}

/** Fails the node of each copied instance. The rows then differ from the home's, so its return repairs them. */
export function* failedInstances(rows: RowSource): Steps<readonly FeedChange[]> {
  const changes: FeedChange[] = [];
  for (const key of rows.allKeys()) {
    yield;
    const value = rows.read(key);
    if (value === undefined) continue;
    const instance = decodeValue<SharedInstance>(value);
    const failed = { ...departedHealth, node: instance.node.node };
    if (instance.checks.some(({ checkId, status }) => checkId === failed.checkId && status === failed.status))
      continue;
    const checks = [failed, ...instance.checks.filter(({ checkId }) => checkId !== failed.checkId)];
    changes.push({ key, value: encodeValue({ ...instance, checks }) });
  }
  return changes;
}
