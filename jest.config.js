import { readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';

// test/stages.json gives each slow file its stage and its seconds. Each stage is a project, and `npm test` runs `quick`, which also has
// all files that are not listed. `npx jest <file>` runs a file of any stage.
const slowStages = Object.entries(
  JSON.parse(readFileSync(new URL('test/stages.json', import.meta.url), 'utf8')),
)
  .filter(([name]) => name !== 'quick')
  .map(([name, seconds]) => ({ name, files: Object.keys(seconds) }));

// As src/io/store/sqlite/open.ts does, which in a test reaches only a copy of the environment.
process.env.SQLITE_USE_URI = '1';

if (process.env.npm_lifecycle_event === 'test')
  process.stderr.write(
    'Left out: the slow tests, and those that need Go, Java, Docker or root. See CONTRIBUTING.md.\n',
  );

const shared = {
  testEnvironment: '<rootDir>/test/support/environment.js',
  setupFiles: ['<rootDir>/test/support/property-seed.ts'],
  // Tests run as CommonJS. d3 has such files for who asks for this condition, packages that are only ES modules are transformed.
  testEnvironmentOptions: { customExportConditions: ['umd', 'node', 'node-addons'] },
  transformIgnorePatterns: [
    '/node_modules/(?!(.+/node_modules/)?(@exodus/bytes|commander|cookie|entities|fast-check|jose|leven|p-map|parse5|pure-rand)/)',
  ],
  transform: {
    '^.+\\.[jt]s$': [
      '@swc/jest',
      {
        jsc: { parser: { syntax: 'typescript' }, target: 'es2024' },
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
      testMatch: [
        '<rootDir>/test/**/*.test.ts',
        ...slowStages.flatMap(({ files }) => files.map((file) => `!**/${file}`)),
      ],
    },
    ...slowStages.map(({ name, files }) => ({
      ...shared,
      displayName: name,
      testMatch: files.map((file) => `<rootDir>/${file}`),
    })),
  ],
};
