// The least that a gateway in Node takes: one table in SQLite behind `node:http`. For idle.ts.
//
//   node bare-server.mjs    tells its port over IPC, and ends with its parent

import { createRequire } from 'node:module';

// By `require`, as in the built program: Node loads more of its own modules for an `import`.
const require = createRequire(import.meta.url);
const db = require('better-sqlite3')(':memory:').exec('CREATE TABLE kv (key TEXT, value TEXT)');
const put = db.prepare('INSERT INTO kv VALUES (?, ?)');

const server = require('node:http').createServer((request, response) => {
  let value = '';
  request.on('data', (chunk) => (value += chunk));
  request.on('end', () => response.end(String(put.run(request.url, value).changes === 1)));
});
server.listen(0, '127.0.0.1', () => process.send(server.address().port));
process.once('disconnect', () => process.exit());
