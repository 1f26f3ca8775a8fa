import { readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';

// Four parts: `npm test` runs `quick`. `npm run test:slow` runs the files that test/slow.json names.
// `clients` builds clients with Go and Maven, and wants the machine for itself. `docker` needs an engine.
// `npx jest <file>` runs a file of any part.
const slow = JSON.parse(readFileSync(new URL('test/slow.json', import.meta.url), 'utf8'));

// As src/io/store/sqlite/open.ts does, which in a test reaches only a copy of the environment.
process.env.SQLITE_USE_URI = '1';

const clients = 'test/clients/programs/*.test.ts';
const docker = 'test/packaging/docker.test.ts';
if (process.env.npm_lifecycle_event === 'test') {
  process.stderr.write(
    'Left out: clients that need Go, Java and Maven. Run them with `npx jest -i --selectProjects clients`.\n',
  );
}

const shared = {
  testEnvironment: '<rootDir>/test/support/environment.js',
  setupFiles: ['<rootDir>/test/support/property-seed.ts'],
  // Tests run as CommonJS. d3 has such files for who asks for this condition, cookie and jose are transformed.
  testEnvironmentOptions: { customExportConditions: ['umd', 'node', 'node-addons'] },
  transformIgnorePatterns: ['/node_modules/(?!(.+/node_modules/)?(cookie|jose)/)'],
  transform: {
    '^.+\\.[jt]s$': [
      '@swc/jest',
      {
        jsc: { parser: { syntax: 'typescript' }, target: 'es2023' },
        module: { type: 'commonjs' },
        sourceMaps: 'inline',
      },
    ],
  },
};

export default {
  // `npm run coverage` sees what runs inside Jest, the simulator included. It does not see the processes that a test starts.
  coverageProvider: 'v8',
  collectCoverageFrom: ['{src,compat,migration,daemon,cli}/**/*.ts'],
  coverageReporters: ['text-summary', 'html', 'json'],
  // Ends a test that hangs. It is no measure of speed: a busy machine may be ten times slower than an idle one.
  testTimeout: 180_000,
  // One more than there are cores, because some test is always waiting for a process or a timer.
  maxWorkers: availableParallelism() + 1,
  testSequencer: '<rootDir>/test/support/sequencer.js',
  projects: [
    {
      ...shared,
      displayName: 'quick',
      testMatch: ['<rootDir>/test/**/*.test.ts', ...[...slow, clients, docker].map((file) => `!**/${file}`)],
    },
    { ...shared, displayName: 'slow', testMatch: slow.map((file) => `<rootDir>/${file}`) },
    { ...shared, displayName: 'clients', testMatch: [`<rootDir>/${clients}`] },
    { ...shared, displayName: 'docker', testMatch: [`<rootDir>/${docker}`] },
  ],
};
