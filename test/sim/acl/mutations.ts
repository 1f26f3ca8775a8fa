import { CatchUp } from '../../../compat/acl/catch-up.ts';
import { FleetAccess } from '../../../compat/acl/fleet-access.ts';
import { Sealing } from '../../../compat/acl/sealing.ts';
import { StaleLimit } from '../../../compat/acl/stale-limit.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { Row, Store } from '../../../src/state/store.ts';
import { topic } from '../../../src/state/topics.ts';
import type { AclMutation } from './run.ts';

/** Replaces a method for a run. */
function replacing<T extends object, K extends keyof T>(
  prototype: T,
  name: K,
  by: (real: T[K]) => T[K],
): AclMutation {
  return {
    install: () => {
      const real = prototype[name];
      prototype[name] = by(real);
      return () => (prototype[name] = real);
    },
  };
}

/** Planted defects, by what the gateways do wrong. */
export const aclMutations: Readonly<Record<string, AclMutation>> = {
  'a late gateway answers before it has the lists': replacing(
    FleetAccess.prototype,
    'resolve',
    (real) =>
      function (this: FleetAccess, secret) {
        this.becameComplete();
        return real.call(this, secret);
      },
  ),
  'what has not arrived counts as unknown where the others do not answer': replacing(
    CatchUp.prototype,
    'round',
    (real) =>
      function (this: CatchUp) {
        return real.call(this).then((problem) => (problem?.includes('in time') ? undefined : problem));
      },
  ),
  'permissions are kept after their policy has changed': replacing(
    FleetAccess.prototype,
    'touch',
    (real) =>
      function (this: FleetAccess, touched) {
        real.call(this, new Set([...touched].filter((name) => name !== topic.aclShared)));
      },
  ),
  'a gateway that is cut off goes on beyond acl.max_stale': replacing(
    StaleLimit.prototype,
    'problem',
    () => () => undefined,
  ),
  'secrets are sealed only after they were sent': replacing(
    Sealing.prototype,
    'sealed',
    () => (command) => command,
  ),
  'a policy that has not arrived is skipped': {
    view: (store) => {
      const get: Store['get'] = (kind, key) =>
        store.get(kind, key) ?? (key.startsWith('policy/') ? ({ value: null } as Row) : undefined);
      return new Proxy(store, {
        get: (_, name) => {
          const member: unknown = name === 'get' ? get : Reflect.get(store, name);
          return typeof member === 'function' ? (member.bind(store) as unknown) : member;
        },
      });
    },
  },
  'a later change of a token wins over its revocation': {
    machine: ({ replica }) => {
      const merge = replica.merge.bind(replica);
      replica.merge = (entry, now) => {
        const records = entry.records.map((record) =>
          record.kind === Kind.acl
            ? { ...record, term: replica.view.get(Kind.acl, record.key)?.term ?? record.term }
            : record,
        );
        return merge({ ...entry, records }, now);
      };
    },
  },
};
