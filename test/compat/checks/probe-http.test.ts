import { once } from 'node:events';
import { constants, createSecureServer } from 'node:http2';
import { createServer, type AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { type CheckDefinition, emptyCheck } from '../../../compat/checks/definition.ts';
import { httpProbe } from '../../../compat/checks/probe-http.ts';
import { describeNeeding } from '../../support/tools.ts';
import { makeCertificate } from './certificate.ts';
import { closedPort, listen, startWebServer, type TestServer } from './servers.ts';

describeNeeding(['openssl'], 'checks over HTTP and HTTPS', () => {
  let web: TestServer;
  let secure: TestServer;
  let base: string;
  let secureBase: string;

  beforeAll(async () => {
    web = await startWebServer();
    secure = await startWebServer(makeCertificate('foo.test'));
    base = `http://127.0.0.1:${web.port}`;
    secureBase = `https://127.0.0.1:${secure.port}`;
  });

  afterAll(async () => {
    await web.close();
    await secure.close();
  });

  function probe(url: string, fields: Partial<CheckDefinition> = {}, outputBytesMax = 4096) {
    const definition = { ...emptyCheck, http: url, intervalNs: 1e9, ...fields };
    return httpProbe(definition, outputBytesMax)(new AbortController().signal);
  }

  describe('the status', () => {
    test.each([
      ['/200', 'passing', '200 OK Output: said'],
      ['/204', 'passing', '204 No Content Output: '],
      ['/odd', 'passing', '299 Weird Thing Output: odd'],
      ['/304', 'critical', '304 Not Modified Output: '],
      ['/404', 'critical', '404 Not Found Output: said'],
      ['/429', 'warning', '429 Too Many Requests Output: said'],
      ['/500', 'critical', '500 Internal Server Error Output: said'],
      ['/799', 'critical', '799 unknown Output: said'],
    ])('a reply of %s makes the check %s', async (path, status, output) => {
      expect(await probe(base + path)).toEqual({ status, output: `HTTP GET ${base}${path}: ${output}` });
    });
  });

  describe('a server that Consul can check', () => {
    test('with only HTTP/2 gets the request, and its redirects and failures count', async () => {
      const server = createSecureServer(makeCertificate('foo.test'), (req, res) => {
        if (req.url === '/moved') return void res.writeHead(307, { location: '/echo' }).end();
        if (req.url === '/reset') return req.stream.close(constants.NGHTTP2_INTERNAL_ERROR);
        if (req.url === '/silent') return undefined;
        res.statusCode = req.url === '/echo' ? 200 : 503;
        return void text(req).then((body) =>
          res.end(`${req.method} ${req.authority} ${req.headers['x-a']} ${body}`),
        );
      }).on('stream', (stream) => stream.on('error', () => undefined));
      await once(server.listen(0, '127.0.0.1'), 'listening');
      const origin = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
      const header = { Host: ['web.test'], 'X-A': ['1', '2'] };
      const run = (path: string, timeoutNs = 0) =>
        probe(origin + path, { tlsSkipVerify: true, method: 'POST', body: 'é', header, timeoutNs });
      const results = await Promise.all([run('/moved'), run('/down'), run('/reset'), run('/silent', 2e8)]);
      await new Promise((resolve) => server.close(resolve));
      expect(results).toMatchObject([
        { status: 'passing', output: `HTTP POST ${origin}/moved: 200 OK Output: POST web.test 1, 2 é` },
        { status: 'critical', output: expect.stringContaining(': 503 Service Unavailable Output:') },
        { status: 'critical' },
        { status: 'critical', output: expect.stringContaining('context deadline exceeded') },
      ]);
    });

    test('with HTTP/2 may not push, since an error of such a stream would end the process', async () => {
      const server = createSecureServer(makeCertificate('foo.test'), (req, res) => {
        if (req.stream.pushAllowed)
          req.stream.pushStream({ ':path': '/pushed' }, (_, pushed) => {
            pushed.on('error', () => undefined).respond();
            pushed.write('x', () => pushed.close(constants.NGHTTP2_INTERNAL_ERROR));
            pushed.once('close', () => res.end('pushed'));
          });
        else res.end('not pushed');
      });
      await once(server.listen(0, '127.0.0.1'), 'listening');
      const { port } = server.address() as AddressInfo;
      const { output } = await probe(`https://127.0.0.1:${port}/`, { tlsSkipVerify: true });
      await new Promise((resolve) => server.close(resolve));
      expect(output).toMatch(/Output: not pushed$/);
    });

    test('without the extension for secure renegotiation gets on with its handshake', async () => {
      // A ServerHello of TLS 1.2 that has no extensions. The connection ends where the certificate would follow.
      const hello = Buffer.from(`160303002a020000260303${'07'.repeat(32)}00c02f00`, 'hex');
      const server = await listen(createServer((socket) => socket.once('data', () => socket.end(hello))));
      const { output } = await probe(`https://127.0.0.1:${server.port}/`);
      await server.close();
      expect(output).toMatch(/EOF|disconnected/);
    });
  });

  describe('the request', () => {
    test('the request has the headers of Consul', async () => {
      const { output } = await probe(`${base}/echo`);
      for (const header of [
        `"Host","127.0.0.1:${web.port}"`,
        '"User-Agent","Consul Health Check"',
        '"Accept","text/plain, text/*, */*"',
        '"Accept-Encoding","gzip"',
        '"Connection","close"',
      ]) {
        expect(output).toContain(header);
      }
    });

    test('the request has the method, the body and every header value of the check', async () => {
      const { output } = await probe(`${base}/echo`, {
        method: 'POST',
        body: 'hello ü',
        header: { 'x-foo': ['a', 'b'], Host: ['my.host'], 'User-Agent': ['mine'], 'Content-Length': ['3'] },
      });
      expect(output).toContain('Output: POST ');
      expect(output).toContain('body=hello ü');
      for (const header of [
        '"x-foo","a"',
        '"x-foo","b"',
        '"Host","my.host"',
        '"User-Agent","mine"',
        '"Content-Length","8"',
      ]) {
        expect(output).toContain(header);
      }
    });

    test.each([
      ['bogus', 'Get "bogus": unsupported protocol scheme ""'],
      ['ftp://x/', 'Get "ftp://x/": unsupported protocol scheme "ftp"'],
      ['http://a b/', 'parse "http://a b/": invalid character " " in host name'],
    ])('no request is sent to %s', async (url, output) => {
      expect(await probe(url)).toEqual({ status: 'critical', output });
    });

    test('no request is sent with an invalid method or header', async () => {
      expect(await probe(base, { method: 'B AD' })).toEqual({
        status: 'critical',
        output: 'net/http: invalid method "B AD"',
      });
      const { output } = await probe(base, { header: { 'a b': ['x'] } });
      expect(output).toBe(`Get "${base}": net/http: invalid header field name "a b"`);
    });
  });

  describe('redirects', () => {
    test('a 302 turns a POST into a GET without a body, with a Referer', async () => {
      const { status, output } = await probe(`${base}/redirect`, { method: 'POST', body: 'b' });
      expect(status).toBe('passing');
      expect(output).toContain(`HTTP POST ${base}/redirect: 200 OK Output: GET `);
      expect(output).toContain(`"Referer","${base}/redirect"`);
      expect(output).toMatch(/body=$/);
    });

    test('a 307 repeats the method and the body', async () => {
      const { output } = await probe(`${base}/repeat`, { method: 'PUT', body: 'b' });
      expect(output).toContain('Output: PUT ');
      expect(output).toMatch(/body=b$/);
    });

    test('the check is critical after ten redirects', async () => {
      expect(await probe(`${base}/loop`)).toEqual({
        status: 'critical',
        output: 'Get "/loop": stopped after 10 redirects',
      });
    });

    test('a redirect without a Location is critical', async () => {
      expect((await probe(`${base}/nowhere`)).output).toBe(`HTTP GET ${base}/nowhere: 302 Found Output: x`);
    });

    test('redirects are not followed if the check disables them', async () => {
      expect(await probe(`${base}/redirect`, { disableRedirects: true })).toEqual({
        status: 'critical',
        output: `HTTP GET ${base}/redirect: 302 Found Output: x`,
      });
    });
  });

  describe('the output', () => {
    test('the output is the end of a long body', async () => {
      const { output } = await probe(`${base}/big`, {}, 20);
      expect(output).toBe(`HTTP GET ${base}/big: 200 OK Output: e997\nline998\nline999`);
    });

    test('a compressed body is decompressed up to the limit', async () => {
      const { output } = await probe(`${base}/gzip`, {}, 10);
      expect(output).toBe(`HTTP GET ${base}/gzip: 200 OK Output: zzzzzzzzzz`);
    });

    test.each(['/hang-in-body', '/cut'])(
      'the output of an incomplete body is the part that arrived: %s',
      async (path) => {
        expect(await probe(base + path, { timeoutNs: 200e6 })).toEqual({
          status: 'passing',
          output: `HTTP GET ${base}${path}: 200 OK Output: part`,
        });
      },
    );
  });

  describe('a failure', () => {
    test('a server that does not answer in time makes the check critical', async () => {
      expect(await probe(`${base}/hang`, { timeoutNs: 100e6 })).toEqual({
        status: 'critical',
        output: `Get "${base}/hang": context deadline exceeded (Client.Timeout exceeded while awaiting headers)`,
      });
    });

    test('a refused or closed connection is reported in the words of Consul', async () => {
      const dead = `http://127.0.0.1:${closedPort}/`;
      expect((await probe(dead)).output).toBe(
        `Get "${dead}": dial tcp 127.0.0.1:${closedPort}: connect: connection refused`,
      );
      expect((await probe(`${base}/reset`)).output).toBe(`Get "${base}/reset": EOF`);
    });

    test('the password of a URL is not shown', async () => {
      const { output } = await probe(`http://me:secret@127.0.0.1:${closedPort}/`);
      expect(output).toContain('me:***@');
      expect(output).not.toContain('secret');
    });

    test('a cancelled run ends at once', async () => {
      const controller = new AbortController();
      const running = httpProbe({ ...emptyCheck, http: `${base}/hang` }, 10)(controller.signal);
      controller.abort();
      expect((await running).status).toBe('critical');
    });
  });

  describe('TLS', () => {
    test('the certificate is verified', async () => {
      expect((await probe(`${secureBase}/200`, { tlsServerName: 'foo.test' })).output).toBe(
        `Get "${secureBase}/200": x509: certificate signed by unknown authority`,
      );
    });

    test('the certificate is not verified with TLSSkipVerify', async () => {
      expect((await probe(`${secureBase}/200`, { tlsSkipVerify: true })).status).toBe('passing');
    });

    test('HTTPS to an HTTP server and HTTP to an HTTPS server are critical', async () => {
      const wrong = `https://127.0.0.1:${web.port}/200`;
      expect((await probe(wrong)).output).toBe(
        `Get "${wrong}": http: server gave HTTP response to HTTPS client`,
      );
      expect((await probe(`http://127.0.0.1:${secure.port}/200`)).status).toBe('critical');
    });
  });

  test.each([
    ['lines that end in LF alone', 'HTTP/1.0 200 OK\nContent-Length: 2\n\nok'],
    ['20 KB of headers', `HTTP/1.1 200 OK\r\nX-Long: ${'a'.repeat(20_000)}\r\nContent-Length: 2\r\n\r\nok`],
    ['a length given twice', 'HTTP/1.1 200 OK\r\nContent-Length: 2\r\ncontent-length:2\r\n\r\nok'],
    ['a folded length', 'HTTP/1.1 200 OK\r\nContent-Length:\r\n\t2\r\n\r\nok'],
    [
      'informational answers before it',
      'HTTP/1.1 103 Early\r\nLink: a\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 2\r\nContent-Length: 2\r\n\r\nok',
    ],
    ['a folded header', 'HTTP/1.1 200 OK\r\nX-Folded: a\r\n  b\r\nContent-Length: 2\r\n\r\nok'],
  ])('an answer with %s passes', async (_, answer) => {
    const server = await listen(
      createServer((socket) => socket.on('error', () => {}).once('data', () => socket.end(answer))),
    );
    const url = `http://127.0.0.1:${server.port}/`;
    expect(await probe(url)).toEqual({ status: 'passing', output: `HTTP GET ${url}: 200 OK Output: ok` });
    await server.close();
  });
});
