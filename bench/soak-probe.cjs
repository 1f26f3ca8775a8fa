// Loaded into the agents of soak.ts. At SIGUSR2 a process frees its garbage, and writes what is left to the file `memory`.

const { renameSync, writeFileSync } = require('node:fs');

const v8 = require('node:v8');

v8.setFlagsFromString('--expose-gc');
const gc = require('node:vm').runInNewContext('gc');

process.on('SIGUSR2', () => {
  gc();
  // Buffers are freed in the background.
  setTimeout(() => {
    gc();
    writeFileSync('memory.new', JSON.stringify(process.memoryUsage()));
    renameSync('memory.new', 'memory');
  }, 100);
});
