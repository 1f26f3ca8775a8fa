import type { Difference } from './compare.ts';
import { headerOf } from './exchange.ts';
import type { KnownDifferenceId } from './known-differences.ts';
import type { StepResult } from './run-scenario.ts';

export type Matches = (difference: Difference, consul: StepResult, gateway: StepResult) => boolean;

export const textOf = ({ answer }: StepResult): string => answer.body.toString();
const withoutIds = (text: string): string => text.replaceAll(/[0-9a-f-]{36}/g, 'ID');
const isHealthOfService = ({ step }: StepResult): boolean => step.path.startsWith('/v1/health/service/');

/** Whether the bodies are equal once `pattern` is removed from both. */
function textsDifferIn(pattern: RegExp): Matches {
  const rest = (result: StepResult): string => withoutIds(textOf(result)).replace(pattern, '');
  return ({ at }, consul, gateway) => at === 'body' && rest(consul) === rest(gateway);
}

/** The known differences that occur in too many answers to be declared step by step. */
const matchers: Partial<Record<KnownDifferenceId, Matches>> = {
  'apply-failed': textsDifferIn(/^(raft )?apply failed: /),
  'decode-error-words': textsDifferIn(/(?<=^Request decode failed: json: cannot unmarshal ).*/),
  'error-words': ({ at }, consul, gateway) =>
    at === 'body' &&
    textOf(consul).startsWith('Unknown service ID') &&
    /Missing service registration|^Unknown service '/.test(textOf(gateway)),
  'redirect-status': ({ at, detail }, consul, gateway) =>
    consul.answer.status === 307 &&
    gateway.answer.status === 301 &&
    (at === 'status' || at === 'body' || (at === 'header Location' && /^"[^"]*%25/.test(detail))),
  streaming: ({ at, detail }, consul) =>
    headerOf(consul.answer, 'X-Consul-Query-Backend') === 'streaming' &&
    (at === 'header X-Consul-Query-Backend' ||
      (at === 'header X-Consul-Knownleader' && detail.endsWith('"true"'))),
  'error-headers': ({ at, detail }, consul) =>
    isHealthOfService(consul) &&
    consul.answer.status >= 400 &&
    at.startsWith('header X-Consul-') &&
    detail.startsWith('absent'),
  'refused-read-txn': ({ at }, consul) =>
    consul.answer.status === 409 &&
    headerOf(consul.answer, 'X-Consul-Knownleader') === 'false' &&
    ['body $.Index', 'body $.KnownLeader', 'header X-Consul-Knownleader'].includes(at),
  'acl-filtered-header': ({ at }, consul) =>
    at === 'header X-Consul-Results-Filtered-By-ACLs' &&
    (isHealthOfService(consul) || consul.step.headers?.['X-Consul-Token'] === 'anonymous'),
  'member-tags': ({ at }) => /\.Tags\.(ft_si|acl_server)$/.test(at),
  'empty-tags': ({ at, detail }, { step }) =>
    /\/execute|^\/v1\/txn/.test(step.path) &&
    at.endsWith('Tags') &&
    /^(null against \[\]|\[\] against null)$/.test(detail),
};

export const isAllowedEverywhere: Matches = (difference, consul, gateway) =>
  Object.values(matchers).some((matches) => matches(difference, consul, gateway));
