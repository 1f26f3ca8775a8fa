import { readFileSync } from 'node:fs';
import http from 'node:http';
import https from 'node:https';

// A proxy of `node:http` that does nothing but forward requests. It shows what the further hop alone costs.
//
//   node bare-proxy.ts ADDRESS PORT CONSUL_PORT [CA_FILE CERT_FILE KEY_FILE]

const [host, ownPort, port, ...files] = process.argv.slice(2);
const [ca, cert, key] = files.map((file) => readFileSync(file));
const { Agent, request: send } = ca === undefined ? http : https;
const agent = new Agent({ keepAlive: true, ca });

const server = ca === undefined ? http.createServer() : https.createServer({ cert, key });
server.keepAliveTimeout = 0;
server.on('request', (request: http.IncomingMessage, response: http.ServerResponse) => {
  const { method, url: path, headers } = request;
  const forwarded = send({ host, port, method, path, headers, agent }, (reply) =>
    reply.pipe(response.writeHead(reply.statusCode ?? 0, reply.rawHeaders)),
  );
  request.pipe(forwarded.on('error', () => response.destroy()));
});
server.listen(Number(ownPort), host);
