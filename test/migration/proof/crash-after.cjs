// Preloaded into a swap, it kills the process right after the step that CRASH_AFTER names.
const childProcess = require('node:child_process');
const fs = require('node:fs');
const { syncBuiltinESMExports } = require('node:module');

const kill = process.kill.bind(process);
const [owner, name, isStep] = {
  copy: [fs, 'copyFileSync', () => true],
  progress: [fs, 'renameSync', (_, to) => to.endsWith('/swap-in-progress')],
  record: [fs, 'renameSync', (_, to) => to.endsWith('/kept')],
  kill: [process, 'kill', (_, signal) => signal === 'SIGKILL'],
  placeholder: [childProcess, 'spawn', (program) => program.endsWith('/consul-placeholder')],
  'last reading': [fs, 'rmSync', (file) => file.endsWith('/swap-in-progress')],
}[process.env.CRASH_AFTER];
const original = owner[name];
owner[name] = (...args) => {
  const result = original.apply(owner, args);
  if (isStep(...args)) kill(process.pid, 'SIGKILL');
  return result;
};
syncBuiltinESMExports();
