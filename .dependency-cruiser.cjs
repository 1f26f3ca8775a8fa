// The layering of docs/development/ARCHITECTURE.md, checked. Arrows point one way; the core does no I/O.
const pure =
  '^(src/(kernel|crdt|state|wire|swim|replication|group|node|sharing)|compat/(wire|filter|prepared-query|routes|watch)|migration/((consul|replication|reverse|locks|report)/rules|report/evidence))/';

/** The folders of a migration that know its phases, and tell the others what to do. */
const deciding = 'routing|snapshots|dual-write|steps|gates|acl|fleet|operators';

/** Belongs to the process, as the event loop does, and not to a gateway. */
const scheduler = '^src/runtime/scheduler';

module.exports = {
  forbidden: [
    {
      name: 'no-cycles',
      severity: 'error',
      comment: 'Type-only cycles (a union of commands and its members) are allowed, cycles of code are not.',
      from: {},
      to: { circular: true, viaOnly: { dependencyTypesNot: ['type-only'] } },
    },
    {
      name: 'core-does-no-io',
      severity: 'error',
      comment: 'Time, chance, sockets and files are arguments of the core, never imports.',
      from: { path: pure },
      to: { dependencyTypes: ['core'], pathNot: '^(node:)?crypto$' },
    },
    {
      name: 'core-takes-only-pure-packages',
      severity: 'error',
      comment: 'Codecs and parsers without I/O: the list is the rule.',
      from: { path: pure },
      to: {
        dependencyTypes: ['npm', 'npm-dev', 'npm-optional', 'npm-peer'],
        pathNot: 'node_modules/(@msgpack/msgpack|re2js|zod)/',
      },
    },
    {
      name: 'kernel-imports-nothing',
      severity: 'error',
      from: { path: '^src/kernel/' },
      to: { pathNot: ['^src/kernel/', 'node_modules'] },
    },
    {
      name: 'crdt-on-kernel',
      severity: 'error',
      from: { path: '^src/crdt/' },
      to: { pathNot: '^src/(kernel|crdt)/' },
    },
    {
      name: 'state-on-crdt',
      severity: 'error',
      comment: 'Tokens are found by a digest of their secret, which is a pure function.',
      from: { path: '^src/state/' },
      to: { pathNot: '^src/(kernel|crdt|state)/|^(node:)?crypto$' },
    },
    {
      name: 'wire-on-crdt',
      severity: 'error',
      from: { path: '^src/wire/' },
      to: { pathNot: ['^src/(kernel|crdt|wire)/', 'node_modules'] },
    },
    {
      name: 'swim-on-wire',
      severity: 'error',
      comment: 'Membership knows nothing of what is replicated.',
      from: { path: '^src/swim/' },
      to: { pathNot: '^src/(kernel|crdt|wire|swim)/' },
    },
    {
      name: 'group-on-wire',
      severity: 'error',
      comment: 'A group agrees on batches of opaque records: it knows neither membership nor replication.',
      from: { path: '^src/group/' },
      to: { pathNot: '^src/(kernel|crdt|wire|group)/' },
    },
    {
      name: 'replication-on-wire',
      severity: 'error',
      comment:
        'Replication moves registers whole and opaque: it knows neither membership nor what they mean.',
      from: { path: '^src/replication/' },
      to: { pathNot: '^src/(kernel|crdt|wire|replication)/' },
    },
    {
      name: 'node-on-all-machines',
      severity: 'error',
      from: { path: '^src/node/' },
      to: { pathNot: '^src/(kernel|crdt|state|wire|swim|replication|group|node)/' },
    },
    {
      name: 'sharing-on-node',
      severity: 'error',
      from: { path: '^src/sharing/' },
      to: { pathNot: '^src/(kernel|state|wire|node|sharing)/|^(node:)?crypto$' },
    },
    {
      name: 'src-knows-no-upper-layer',
      severity: 'error',
      from: { path: '^src/' },
      to: { path: '^(compat|migration|daemon|cli|bin|test|bench|scripts)/' },
    },
    {
      name: 'compat-knows-no-upper-layer',
      severity: 'error',
      from: { path: '^compat/' },
      to: { path: '^(migration|daemon|cli|bin|test|bench|scripts)/' },
    },
    {
      name: 'migration-layers',
      severity: 'error',
      comment: 'All folders of a migration stand on the client of Consul and on the ports.',
      from: { path: '^migration/(consul|ports|terminal)/' },
      to: { path: `^migration/(${deciding}|replication|once|reverse|locks|report|zones|swap)/` },
    },
    {
      name: 'replication-knows-no-neighbour',
      severity: 'error',
      from: { path: '^migration/(replication|once)/' },
      to: { path: `^migration/(${deciding}|reverse|locks|report|zones)/` },
    },
    {
      name: 'reverse-knows-no-neighbour',
      severity: 'error',
      from: { path: '^migration/reverse/' },
      to: { path: `^migration/(${deciding}|replication|once|report|zones)/` },
    },
    {
      name: 'report-knows-no-neighbour',
      severity: 'error',
      comment: 'What measures moves no key.',
      from: { path: '^migration/(report|zones)/' },
      to: { path: `^migration/(${deciding}|replication|once|reverse|locks)/` },
    },
    {
      name: 'commands-speak-http-only',
      severity: 'error',
      comment:
        'The one-time commands talk to a gateway as any client does: they must work against one on another machine.',
      from: { path: '^(migration/(once|report/compare|terminal)|compat/text|cli/migrate/once)/' },
      to: {
        path: '^(compat/(routes|http|watch|agent|checks)|src/(io|runtime|node|state)|daemon/gateway|test)/',
        pathNot: scheduler,
      },
    },
    {
      name: 'migration-on-ports',
      severity: 'error',
      comment:
        'A migration asks the gateway around it through migration/ports, and meets HTTP at the interceptor. A swap and `migrate init` run without a gateway.',
      from: { path: '^migration/(?!swap/|init/)' },
      to: {
        path: '^(compat/(agent|checks|config|dns|fleet|watch)|src/(io|runtime|node|swim|replication|group)|daemon|cli|bin|test)/',
        // The commands among them run on the clock of their own process, and connections to Consul look up names as all others do.
        pathNot: [scheduler, '^src/io/host/(clock|lookup)\\.ts$'],
      },
    },
    {
      name: 'evidence-and-report-are-apart',
      severity: 'error',
      comment: 'A report is read on any machine: it knows no gateway.',
      from: { path: '^migration/report/(evidence/|html/|[^/]+$)' },
      to: {
        path: '^(migration/(report/(shadow|bypass)|operators|consul|ports)/|compat/(?!wire/|text/)|src/(?!kernel/|state/migration)|daemon/|cli/|bin/|test/)',
      },
    },
    {
      name: 'top-folders-in-order',
      severity: 'error',
      from: { path: '^migration/' },
      to: { path: '^(daemon|cli)/' },
    },
    { name: 'daemon-knows-no-command', severity: 'error', from: { path: '^daemon/' }, to: { path: '^cli/' } },
    {
      name: 'nobody-imports-bin',
      severity: 'error',
      from: { pathNot: '^(bin|test)/' },
      to: { path: '^bin/' },
    },
    { name: 'code-imports-no-tests', severity: 'error', from: { pathNot: '^test/' }, to: { path: '^test/' } },
  ],
  options: {
    doNotFollow: { path: 'node_modules' },
    tsPreCompilationDeps: true,
    tsConfig: { fileName: 'tsconfig.json' },
    parser: 'swc',
    enhancedResolveOptions: {
      exportsFields: ['exports'],
      conditionNames: ['import', 'node', 'default', 'types'],
    },
  },
};
