import type { AclCommand, AclSeal } from '../../state/acl/commands.ts';
import type { AclLink } from '../../state/acl/links.ts';
import type {
  AclAuthMethod,
  AclBindingRule,
  AclGrants,
  AclPolicy,
  AclRole,
  AclToken,
} from '../../state/acl/values.ts';
import { anyText, extended, flag, list, oneOf, type Schema, struct, text, uint } from '../../wire/schema.ts';

// The encoding of commands on access control lists, for the gateway that owns them.

const id = text(64);
const name = text(1024);
const many = 10_000;

const link = struct<AclLink>({ id, name });
const names = list(name, many);

const grants = {
  policies: list(link, many),
  serviceIdentities: list(struct<AclGrants['serviceIdentities'][number]>({ name, datacenters: names }), many),
  nodeIdentities: list(struct<AclGrants['nodeIdentities'][number]>({ name, datacenter: name }), many),
  templatedPolicies: list(
    struct<AclGrants['templatedPolicies'][number]>({ template: name, name, datacenters: names }),
    many,
  ),
};

/** The same with ids in place of links. */
const grantsById = { ...grants, policies: names };
const tokenFields = {
  accessorId: id,
  secretId: anyText,
  description: anyText,
  local: flag,
  authMethod: name,
  createTime: id,
  expirationTime: id,
  expiresMs: uint(),
  legacyType: oneOf('', 'client', 'management'),
  legacyRules: anyText,
};
const newerTokenFields = { givenId: id, name: anyText };
const roleFields = { id, name, description: anyText };
const policy = struct<AclPolicy>({ ...roleFields, rules: anyText, datacenters: names });
const method = extended<AclAuthMethod>(
  {
    name,
    type: name,
    displayName: anyText,
    description: anyText,
    maxTokenTtlNs: uint(),
    tokenLocality: name,
    config: anyText,
  },
  { tokenNameFormat: anyText },
);
const rule = struct<AclBindingRule>({
  id,
  description: anyText,
  authMethod: name,
  selector: anyText,
  bindType: name,
  bindName: name,
  bindVarsName: name,
});
const secret = struct<AclSeal['secrets'][number]>({
  table: oneOf('token', 'auth-method'),
  id: name,
  text: anyText,
});

type Of<K extends AclCommand['kind']> = Omit<Extract<AclCommand, { readonly kind: K }>, 'kind'>;
type Variants = { readonly [K in AclCommand['kind']]: readonly [number, Schema<Of<K>>] };

const deletion = struct<Of<'acl-delete'>>({
  table: oneOf('token', 'policy', 'role', 'auth-method', 'binding-rule'),
  id: name,
});

export const aclVariants: Variants = {
  'acl-token-put': [
    20,
    struct<Of<'acl-token-put'>>({
      isNew: flag,
      token: extended<Of<'acl-token-put'>['token']>(
        { ...tokenFields, ...grants, roles: list(link, many) },
        newerTokenFields,
      ),
    }),
  ],
  'acl-policy-put': [21, struct<Of<'acl-policy-put'>>({ isNew: flag, policy })],
  'acl-role-put': [
    22,
    struct<Of<'acl-role-put'>>({
      isNew: flag,
      role: struct<Of<'acl-role-put'>['role']>({ ...roleFields, ...grants }),
    }),
  ],
  'acl-auth-method-put': [23, struct<Of<'acl-auth-method-put'>>({ method })],
  'acl-binding-rule-put': [24, struct<Of<'acl-binding-rule-put'>>({ isNew: flag, rule })],
  'acl-delete': [25, deletion],
  'acl-bootstrap': [
    26,
    struct<Of<'acl-bootstrap'>>({
      accessorId: id,
      secretId: anyText,
      createTime: id,
      by: oneOf('request', 'reset', 'configured'),
      resetIndex: uint(),
    }),
  ],
  'acl-expire': [27, struct<object>({})],
  'acl-take-over': [
    28,
    extended<Of<'acl-take-over'>>(
      {
        isFirst: flag,
        isLast: flag,
        policies: list(policy, many),
        roles: list(struct<AclRole>({ ...roleFields, ...grantsById }), many),
        tokens: list(
          extended<Omit<AclToken, 'authMethodTerm'>>(
            { ...tokenFields, ...grantsById, roles: names },
            newerTokenFields,
          ),
          many,
        ),
        methods: list(method, many),
        rules: list(rule, many),
      },
      { removed: list(deletion, many), pauseId: text(128), total: uint() },
    ),
  ],
  'acl-seal': [29, struct<Of<'acl-seal'>>({ secrets: list(secret, many) })],
};
