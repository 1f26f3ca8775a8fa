import type { Level, NamedResource, NamedRule, PlainResource, Rules } from './rules.ts';

// Policies that nobody wrote: what Consul makes of a service's or a node's name, and the two that it has built in.

/** Whether a service or a node of this name can have an identity. */
export function isIdentityName(name: string): boolean {
  return name.length <= 256 && /^[a-z0-9]([a-z0-9_-]*[a-z0-9])?$/.test(name);
}

/** What the identity of a service stands for: itself and its sidecar written, all services and nodes read. */
export function serviceIdentityRules(service: string): Rules {
  return rules([
    exact('service', service, 'write'),
    exact('service', `${service}-sidecar-proxy`, 'write'),
    prefix('service', 'read'),
    prefix('node', 'read'),
  ]);
}

/** What the identity of a node stands for. It counts in the node's own datacenter only. */
export function nodeIdentityRules(node: string): Rules {
  return rules([exact('node', node, 'write'), prefix('service', 'read')]);
}

/** What an agent's recovery token may do, which no server knows: look after that agent. */
export function recoveryRules(node: string): Rules {
  return rules([exact('agent', node, 'write'), prefix('node', 'read')]);
}

/** `global-management` and `builtin/global-read-only`. */
export function globalRules(level: 'read' | 'write'): Rules {
  const named = ['agent', 'event', 'identity', 'key', 'node', 'query', 'session'] as const;
  return rules(
    [...named.map((resource) => prefix(resource, level)), { ...prefix('service', level), intentions: level }],
    { acl: level, keyring: level, mesh: level, operator: level, peering: level },
  );
}

export function rules(named: readonly NamedRule[], plain: Partial<Record<PlainResource, Level>> = {}): Rules {
  return { named, plain: new Map(Object.entries(plain) as [PlainResource, Level][]) };
}

export function exact(resource: NamedResource, name: string, level: Level): NamedRule {
  return { resource, name, isPrefix: false, level };
}

export function prefix(resource: NamedResource, level: Level): NamedRule {
  return { resource, name: '', isPrefix: true, level };
}
