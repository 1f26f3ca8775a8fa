import { generateKeyPairSync } from 'node:crypto';
import type { Rng } from '../../sim/lib/rng.ts';

// Random requests with odd names and optional fields. Consul decides which of them are valid.

export type Offer = readonly [method: string, path: string, body: unknown];

const pieces = [
  'web',
  'DB',
  'a b',
  'x/y',
  'é',
  '日本',
  '😀',
  '%2F',
  '%',
  '+',
  '?q',
  '#',
  '&=',
  ':',
  '.',
  '_',
  '-',
  '"',
  '\\',
  '<b>',
  '7',
  'İΣ',
  '*',
  '/',
  '\t',
  '/../',
  '\u0001',
];
const mapKeys = ['a', 'B', '10', '2', 'under_score', 'constructor'];

export class OddData {
  readonly #rng: Rng;
  /** A Consul before 1.17 refuses the fields of later versions, or drops them where the gateways keep them. */
  readonly #newerShare: number;
  #serial = 0;

  constructor(rng: Rng, isCurrent: boolean) {
    this.#rng = rng;
    this.#newerShare = isCurrent ? 0.4 : 0;
  }

  key(): Offer {
    const Value = this.#rng.pick([null, '', Buffer.from(this.#rng.hex(40), 'hex').toString('base64')]);
    return [
      'PUT',
      'txn',
      [{ KV: { Verb: 'set', Key: `odd/${this.#name()}`, Value, ...this.#some({ Flags: 2 ** 63 }) } }],
    ];
  }

  registration(): Offer {
    const [Node, service] = [this.#name(), this.#service()];
    return [
      'PUT',
      'catalog/register',
      {
        Node,
        Address: this.#address(),
        ...this.#some({ ID: this.#uuid(), TaggedAddresses: this.#map(), NodeMeta: this.#map() }),
        ...this.#newer({ Locality: this.#locality() }),
        Service: service,
        Checks: [this.#check(), { ...this.#check(), ServiceID: service.ID }],
      },
    ];
  }

  session(Node: string, checkIds: readonly string[]): Offer {
    const optional = {
      Name: this.#name(),
      Behavior: 'delete',
      TTL: this.#rng.pick(['1h', '3600s', '90m0s']),
      LockDelay: '1500ms',
    };
    return [
      'PUT',
      'session/create',
      { Node, NodeChecks: checkIds.filter(() => this.#rng.chance(0.5)), ...this.#some(optional) },
    ];
  }

  query(): Offer {
    const failover = this.#rng.pick([
      { NearestN: 2 },
      { Datacenters: ['DC2', 'dc3'] },
      this.#newer({ Targets: [{ Datacenter: 'dc2' }] }),
    ]);
    const filters = {
      Tags: this.#names(),
      NodeMeta: this.#map(),
      ServiceMeta: this.#map(),
      IgnoreCheckIDs: this.#names(),
    };
    const Template = {
      Type: 'name_prefix_match',
      ...this.#some({ Regexp: '^(.*)$', RemoveEmptyTags: true }),
    };
    const Service = {
      Service: this.#name(),
      ...this.#some({ ...filters, Failover: failover, OnlyPassing: true, Near: '_agent' }),
    };
    return [
      'POST',
      'query',
      { Name: this.#name(), Service, ...this.#some({ Template, DNS: { TTL: '90s' } }) },
    ];
  }

  /** A policy, a role, a token, an auth method and its binding rule. */
  acls(): readonly Offer[] {
    const Name = `${this.#rng.pick(['Odd', 'odd_', '0-'])}${++this.#serial}`;
    const described = (): object => this.#some({ Description: this.#name() });
    const Datacenters = ['dc2', 'dc1'];
    const grants = (): object => ({
      ...this.#some({
        Policies: [{ Name }],
        ServiceIdentities: [{ ServiceName: 'web' }, { ServiceName: 'db', ...this.#some({ Datacenters }) }],
        NodeIdentities: [{ NodeName: 'n_1', Datacenter: 'dc1' }],
      }),
      ...this.#newer({
        TemplatedPolicies: [
          { TemplateName: 'builtin/dns', ...this.#some({ Datacenters }) },
          { TemplateName: 'builtin/service', TemplateVariables: { Name: 'web' } },
        ],
      }),
    });
    const Rules = this.#rng.pick([
      '',
      '# é\r\nkey "a b" { policy = "read" }\n',
      '{"node_prefix":{"":{"policy":"read"}}}',
    ]);
    const ofToken = {
      AccessorID: this.#uuid(),
      SecretID: this.#uuid(),
      Roles: [{ Name }],
      Local: true,
      ExpirationTTL: '5h',
    };
    const Config = {
      JWTValidationPubKeys: [
        generateKeyPairSync('ed25519').publicKey.export({ type: 'spki', format: 'pem' }),
      ],
      ...this.#some({
        BoundAudiences: this.#names(),
        BoundIssuer: this.#name(),
        ClaimMappings: { sub: 'who' },
        ClockSkewLeeway: '90s',
      }),
    };
    const ofMethod = { DisplayName: this.#name(), MaxTokenTTL: '90m', TokenLocality: 'global' };
    const bound = this.#rng.pick([
      { BindType: 'role', BindName: Name },
      { BindType: 'service', BindName: 'web' },
      { BindType: 'templated-policy', BindName: 'builtin/node', BindVars: { Name: 'n' } },
    ]);
    return [
      ['PUT', 'acl/policy', { Name, Rules, ...described(), ...this.#some({ Datacenters }) }],
      ['PUT', 'acl/role', { Name, ...described(), ...grants() }],
      [
        'PUT',
        'acl/token',
        { ...described(), ...grants(), ...this.#some(ofToken), ...this.#some({ Name }, 0.1) },
      ],
      [
        'PUT',
        'acl/auth-method',
        {
          Name,
          Type: 'jwt',
          Config,
          ...described(),
          ...this.#some(ofMethod),
          ...this.#some({ TokenNameFormat: Name }, 0.1),
        },
      ],
      [
        'PUT',
        'acl/binding-rule',
        { AuthMethod: Name, ...bound, ...described(), ...this.#some({ Selector: 'value.who != "é"' }) },
      ],
    ];
  }

  #service(): { readonly ID: string } & Record<string, unknown> {
    const Ports = [
      { Name: 'Http', Port: 70_000 },
      { Name: 'http', Port: 8080, Default: true },
    ];
    const reached = this.#rng.pick([
      {},
      { Port: 80 },
      { Port: 65_536 },
      this.#newer({ Ports }),
      this.#newer({ Ports }),
      this.#newer({ SocketPath: '/run/a.sock' }),
    ]);
    return {
      ID: this.#name(),
      Service: this.#rng.chance(0.3) ? this.#rng.pick(['shared', 'Shared']) : this.#name(),
      ...reached,
      ...this.#some({
        Tags: this.#names(),
        Address: this.#address(),
        Meta: this.#map(),
        TaggedAddresses: {
          wan: { Address: this.#address(), Port: 0 },
          [this.#name()]: { Address: '', Port: 1 },
        },
        Weights: { Passing: this.#rng.between(1, 9), Warning: this.#rng.below(2) },
        EnableTagOverride: true,
      }),
      ...this.#newer({ Locality: this.#locality() }),
    };
  }

  #check(): object {
    const Definition = {
      ...this.#some(
        {
          HTTP: 'https://é.test/a?b=c',
          Header: { 'x-Odd': this.#names() },
          Method: 'post',
          Body: this.#name(),
          TLSSkipVerify: true,
          TCP: '[::1]:80',
          Interval: '1m30s',
          Timeout: '1.5s',
          DeregisterCriticalServiceAfter: '72h',
          ScriptArgs: this.#names(),
          DockerContainerID: 'c',
          Shell: 'sh',
          GRPC: 'a:1/b',
          GRPCUseTLS: true,
          AliasNode: 'n',
          AliasService: 's',
          TTL: '10m',
          OutputMaxSize: 99,
        },
        0.2,
      ),
      ...this.#newer({
        TLSServerName: 'a',
        DisableRedirects: true,
        TCPUseTLS: true,
        UDP: 'a:1',
        H2PING: 'a:1',
        H2PingUseTLS: true,
        OSService: 'a',
        SessionName: 's',
      }),
    };
    const Status = this.#rng.pick(['passing', 'passing', 'warning', 'critical', '', 'odd']);
    return {
      CheckID: this.#name(),
      Status,
      ...this.#some({
        Name: this.#name(),
        Notes: this.#name(),
        Output: this.#name(),
        Type: 'http',
        Definition,
      }),
      ...this.#newer({ Interval: '10s', Timeout: '1s', ExposedPort: 21_500 }),
    };
  }

  #name(): string {
    const some = (): string =>
      Array.from({ length: this.#rng.below(2) }, () => this.#rng.pick(pieces)).join('');
    return `${some()}n${++this.#serial}n${some()}`;
  }

  #names(): readonly string[] {
    return this.#rng.pick([[], [''], ['b', 'a', 'b'], [this.#name(), this.#name()]]);
  }

  #map(): object {
    return Object.fromEntries(
      mapKeys.filter(() => this.#rng.chance(0.3)).map((key) => [key, this.#rng.pick(['', this.#name()])]),
    );
  }

  #address(): string {
    return this.#rng.pick(['192.0.2.1', '2001:DB8::0:1', 'Host.Example.test.', 'localhost']);
  }

  #locality(): object {
    return this.#some({ Region: 'eu', Zone: this.#name() }, 0.8);
  }

  #uuid(): string {
    const id = [8, 4, 4, 4, 12].map((digits) => this.#rng.hex(digits)).join('-');
    return this.#rng.chance(0.5) ? id.toUpperCase() : id;
  }

  #some(fields: object, share = 0.5): object {
    return Object.fromEntries(Object.entries(fields).filter(() => this.#rng.chance(share)));
  }

  #newer(fields: object): object {
    return this.#some(fields, this.#newerShare);
  }
}
