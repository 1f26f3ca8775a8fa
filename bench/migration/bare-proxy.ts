import http from 'node:http';
import type { AddressInfo } from 'node:net';

// A proxy that does nothing but pass requests on: no proxy in Node can be faster. It runs in a process of its own, tells its
// port over IPC, and ends with its parent.
//
//   node bare-proxy.ts PORT    PORT: that of the server, on loopback
//   node bare-proxy.ts PORT txn    makes each PUT a transaction with one check, as a gateway has to

const port = Number(process.argv[2]);
const asTxn = process.argv[3] === 'txn';
const agent = new http.Agent({ keepAlive: true });

const server = http.createServer({ keepAliveTimeout: 600_000 }, (request, response) => {
  void (async () => {
    const value = await whole(request);
    const { method, url = '' } = request;
    const [path, body] = asTxn ? ['/v1/txn', txnOf(url.slice('/v1/kv/'.length), value)] : [url, value];
    const passed = http.request({
      host: '127.0.0.1',
      port,
      method,
      path,
      agent,
      headers: { 'content-length': body.length },
    });
    passed.on('response', (answer) => {
      void whole(answer).then((results) => {
        const said = asTxn ? 'true' : results;
        response.writeHead(answer.statusCode ?? 0, { 'content-length': said.length });
        response.end(said);
      });
    });
    passed.on('error', () => response.destroy());
    passed.end(body);
  })();
});
server.listen(0, '127.0.0.1', () => process.send?.((server.address() as AddressInfo).port));
process.once('disconnect', () => process.exit());

async function whole(message: http.IncomingMessage): Promise<Buffer> {
  const parts: Buffer[] = [];
  for await (const part of message) parts.push(part as Buffer);
  return Buffer.concat(parts);
}

function txnOf(Key: string, value: Buffer): Buffer {
  const set = { Verb: 'set', Key, Value: value.toString('base64') };
  return Buffer.from(JSON.stringify([{ KV: { Verb: 'check-not-exists', Key: 'none' } }, { KV: set }]));
}
