import {
  exact,
  isIdentityName,
  nodeIdentityRules,
  prefix,
  rules,
  serviceIdentityRules,
} from './identities.ts';
import type { Rules } from './rules.ts';

/** One of Consul's templated policies. */
export interface Template {
  /** The last digit of its `TemplateID`. */
  readonly number: number;
  readonly description: string;
  /** Which values its variable `name` accepts. Undefined: it has no variable. */
  readonly isName?: (name: string) => boolean;
  readonly rules: (name: string) => Rules;
  /** Consul has removed it. It is not listed, and links to it keep working. */
  readonly isRetired?: true;
}

const readsCatalog = [prefix('node', 'read'), prefix('service', 'read')];
const nomad = [prefix('agent', 'read'), prefix('node', 'read'), prefix('service', 'write')];

/** By name. */
export const templates: ReadonlyMap<string, Template> = new Map(
  Object.entries<Template>({
    'builtin/service': {
      number: 3,
      description: 'Registers one service, and discovers all others.',
      isName: isIdentityName,
      rules: serviceIdentityRules,
    },
    'builtin/node': {
      number: 4,
      description: 'Registers one node, and discovers all services.',
      isName: isIdentityName,
      rules: nodeIdentityRules,
    },
    'builtin/dns': {
      number: 5,
      description: 'Responds to DNS queries.',
      rules: () => rules([...readsCatalog, prefix('query', 'read')]),
    },
    'builtin/nomad-server': {
      number: 6,
      description: 'For a Nomad server.',
      rules: () => rules(nomad, { acl: 'write' }),
    },
    'builtin/workload-identity': {
      number: 7,
      description: 'Writes one workload identity.',
      isName: isIdentityName,
      rules: (name) => rules([exact('identity', name, 'write')]),
      isRetired: true,
    },
    'builtin/api-gateway': {
      number: 8,
      description: 'For one API gateway.',
      isName: (name) => name !== '',
      rules: (name) => rules([...readsCatalog, exact('service', name, 'write')], { mesh: 'read' }),
    },
    'builtin/nomad-client': {
      number: 9,
      description: 'For a Nomad client.',
      rules: () => rules([...nomad, prefix('key', 'read')]),
    },
  }),
);

/** Why a template cannot be linked with this value of its variable. */
export function templateProblem(template: string, name: string): string | undefined {
  const quoted = JSON.stringify(template);
  const existing = templates.get(template);
  if (existing === undefined) return `no such ACL templated policy with Name ${quoted}`;
  if (existing.isName?.(name) !== false) return undefined;
  const why =
    name === ''
      ? 'name is required'
      : `${JSON.stringify(name)} is an invalid name. Only lowercase alphanumeric characters, '-' and '_' are allowed`;
  return `validation error for templated policy ${quoted}: ${why}`;
}

/** The `TemplateID` of a template; '' for an unknown one. */
export function templateId(template: string): string {
  const existing = templates.get(template);
  return existing === undefined ? '' : `00000000-0000-0000-0000-00000000000${existing.number}`;
}
