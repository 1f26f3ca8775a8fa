import { readFileSync, readdirSync } from 'node:fs';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { join } from 'node:path';
import type { RequestHandler } from 'express';
import { failure, json, type Reply } from '../../wire/http.ts';
import { pageHostProblem } from '../request/browser-origin.ts';
import { writeReply } from '../response/reply-writer.ts';

export interface UiOptions {
  /** Path of the pages, with a slash at both ends. */
  readonly base: string;
  /** Whether a Consul is configured that is migrated. */
  readonly migrates: boolean;
  /** Directory with the files of the pages. */
  readonly directory: string;
  readonly nodeName: string;
  readonly datacenter: string;
  readonly mayWrite: (remoteAddress: string) => boolean;
  readonly pageHosts: readonly string[];
  readonly blockEndpoints: readonly string[];
  readonly responseHeaders: Readonly<Record<string, string>>;
  /** The current migration report as HTML, or an error text. */
  readonly report: (req: IncomingMessage) => Promise<{ readonly status: number; readonly body: string }>;
  readonly onDefect: (error: unknown, path: string) => void;
}

const types: Readonly<Record<string, string>> = {
  html: 'text/html; charset=utf-8',
  js: 'text/javascript; charset=utf-8',
  css: 'text/css; charset=utf-8',
  svg: 'image/svg+xml',
};

/** Allows a page its own scripts and styles and requests to this gateway, and forbids showing it in a frame. */
const pageHeaders: Readonly<Record<string, string>> = {
  'Content-Security-Policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; frame-src 'self'; " +
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
  'X-Content-Type-Options': 'nosniff',
  'X-Frame-Options': 'DENY',
  'Referrer-Policy': 'no-referrer',
  'Cross-Origin-Opener-Policy': 'same-origin',
  'Cross-Origin-Resource-Policy': 'same-origin',
};

/**
 * The report carries its own policy, which allows its scripts and styles by their hashes. Where a page has two
 * policies, both apply.
 */
const reportHeaders = {
  ...pageHeaders,
  'Content-Security-Policy': "frame-ancestors 'none'",
  'Cache-Control': 'no-store',
};

/** The empty page into which the UI writes the report. */
const frame: Reply = {
  kind: 'reply',
  status: 200,
  body: '<!doctype html>',
  contentType: types['html'],
  headers: {
    ...pageHeaders,
    'Content-Security-Policy': "frame-ancestors 'self'",
    'X-Frame-Options': 'SAMEORIGIN',
  },
};

interface File {
  readonly body: Buffer;
  readonly type: string;
}

/** Serves the gateway's own pages: static files, the migration report, and `rights.json`. */
export function createUi(options: UiOptions): RequestHandler {
  const { base } = options;
  let files: ReadonlyMap<string, File> | undefined;
  return (req, res, next) => {
    const path = (req.url ?? '').split('?', 1)[0] ?? '';
    if (`${path}/` !== base && !path.startsWith(base)) return next();
    const name = path.slice(base.length);
    files ??= readFiles(options);
    // Load balancers probe the front page, and take nothing but 200.
    const isFront = name === '' && base !== '/';
    const file = files.get(isFront ? 'app.html' : fileOf(name));
    // With base `/` any unknown path may be an endpoint, so it is left to the next handler.
    if (file === undefined && !['report', 'frame', 'rights.json'].includes(name)) return next();
    if (options.blockEndpoints.some((prefix) => path.startsWith(prefix))) {
      return send(req, res, failure(403, 'Endpoint is blocked by agent configuration'));
    }
    if (req.method !== 'GET' && req.method !== 'HEAD') {
      const refusal = failure(405, `method ${req.method ?? ''} not allowed`);
      return send(req, res, { ...refusal, headers: { Allow: 'GET, HEAD' } });
    }
    if (isFront && path !== base) return send(req, res, { ...failure(301, ''), headers: { Location: base } });
    if (name === 'report') return sendReport(req, res);
    if (name === 'frame') return send(req, res, frame);
    if (file === undefined) return send(req, res, permissions(req));
    return send(req, res, {
      kind: 'reply',
      status: 200,
      body: file.body,
      contentType: file.type,
      headers: { ...pageHeaders, Vary: 'Accept-Encoding', 'Cache-Control': 'no-cache' },
    });
  };

  function send(req: IncomingMessage, res: ServerResponse, reply: Reply): void {
    const own = new Set(Object.keys(reply.headers ?? {}).map((name) => name.toLowerCase()));
    const headers = Object.entries(options.responseHeaders)
      .filter(([name]) => !own.has(name.toLowerCase()))
      .flat();
    writeReply(req, res, reply, headers);
  }

  function sendReport(req: IncomingMessage, res: ServerResponse): void {
    options.report(req).then(
      ({ status, body }) => {
        const contentType = status === 200 ? types['html'] : 'text/plain; charset=utf-8';
        send(req, res, { kind: 'reply', status, body, contentType, headers: reportHeaders });
      },
      (error: unknown) => {
        options.onDefect(error, req.url ?? '');
        send(req, res, failure(500, 'internal error: see the log of this gateway'));
      },
    );
  }

  /** Tells the page whether its user may change anything, and if not, why. */
  function permissions(req: IncomingMessage): Reply {
    const address = req.socket.remoteAddress ?? '';
    const why = options.mayWrite(address)
      ? pageHostProblem(req.headers.host, options.pageHosts)
      : `${address.replace(/^::ffff:/, '')} may not write at this gateway (http_config.allow_write_http_from)`;
    const body = {
      node: options.nodeName,
      write: why === undefined,
      why: why ?? null,
      migrates: options.migrates,
    };
    return { ...json(body), headers: { ...pageHeaders, 'Cache-Control': 'no-store' } };
  }
}

/** The pages that `app.html` shows, and below the name of a datacenter those that Consul's console had. */
const pagesOfApp =
  /^(overview|services|nodes|keys|locks|top|members|access|migration|reports)(\/|$)|^[^/]+\/(services|nodes|kv|acls|intentions|lock-sessions|overview)(\/|$)/;

/** The file that is served for a path below the base. */
function fileOf(name: string): string {
  return pagesOfApp.test(name) ? 'app.html' : name;
}

/**
 * The files by name. Requests are looked up in this map and never joined to a path. A page that is served at many paths
 * names its files with the base, for which it has `{base}`. It has `{datacenter}` too.
 */
function readFiles({ directory, base, datacenter }: UiOptions): ReadonlyMap<string, File> {
  const files = new Map<string, File>();
  for (const name of readdirSync(directory)) {
    const type = types[name.split('.').at(-1) ?? ''];
    if (type === undefined) continue;
    const body = readFileSync(join(directory, name));
    const isTemplate = name === 'app.html';
    files.set(name, {
      body: isTemplate
        ? Buffer.from(
            body.toString().replaceAll('{base}', escaped(base)).replace('{datacenter}', escaped(datacenter)),
          )
        : body,
      type,
    });
  }
  return files;
}

function escaped(text: string): string {
  return text.replaceAll('&', '&amp;').replaceAll('"', '&quot;').replaceAll('<', '&lt;');
}
