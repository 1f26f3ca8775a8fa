/**
 * Keeps Node from opening a debugger at SIGUSR1, through which any local user could run code: the agent prints its
 * metrics then, as Consul does, and other commands ignore the signal. A debugger that a signal opened before this call
 * is closed; one that was asked for with `--inspect` stays.
 */
export function refuseDebugger() {
  process.on('SIGUSR1', function () {});
  const flags = `${process.execArgv.join(' ')} ${process.env['NODE_OPTIONS'] || ''}`;
  if (/--inspect(-brk|-wait)?(=|\s|$)/.test(flags)) return;
  const close = function () {
    const inspector = process.getBuiltinModule('node:inspector');
    if (inspector.url() !== undefined) inspector.close();
  };
  close();
  // A thread of Node asks for the debugger up to three times. On a busy machine its last request comes long after the first turn.
  setImmediate(close);
  const timer = setInterval(close, 50).unref();
  setTimeout(clearInterval, 5000, timer).unref();
}
