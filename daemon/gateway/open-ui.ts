import { join } from 'node:path';
import type { IncomingMessage } from 'node:http';
import type { RequestHandler } from 'express';
import type { AccessControl } from '../../compat/acl/access-control.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { tokenOf } from '../../compat/http/request/incoming-request.ts';
import { createUi, type UiOptions } from '../../compat/http/pages/ui.ts';
import type { RouteContext } from '../../compat/routes/context.ts';
import { callerOf, denied, refusalOf } from '../../compat/acl/permissions.ts';
import { Query } from '../../compat/wire/query.ts';
import { packageDirectory } from '../package-version.ts';

export interface UiParts extends Pick<UiOptions, 'mayWrite' | 'onDefect'> {
  readonly config: AgentConfig;
  readonly context: RouteContext;
  readonly access: AccessControl;
}

/** The pages, where there is something to be shown: `migration.source` is set, or the UI is asked for. */
export async function openUi(parts: UiParts): Promise<readonly RequestHandler[]> {
  const { config, context, access, mayWrite, onDefect } = parts;
  const { ui, migration, http } = config;
  const directory = packageDirectory();
  if (directory === undefined || (!ui.enabled && migration.sources.length === 0)) return [];
  return [
    createUi({
      mayWrite,
      onDefect,
      base: ui.contentPath,
      directory: join(directory, 'dist/ui'),
      migrates: migration.sources.length > 0,
      nodeName: context.gateway.nodeName,
      datacenter: context.gateway.datacenter,
      pageHosts: migration.pageHosts,
      blockEndpoints: http.blockEndpoints,
      responseHeaders: http.responseHeaders,
      report: (req) => report(context, access, req),
    }),
  ];
}

/** The present report as the report's own page, for those who may read it over HTTP. */
async function report(
  { migration }: RouteContext,
  access: AccessControl,
  req: IncomingMessage,
): Promise<{ readonly status: number; readonly body: string }> {
  if (migration === undefined) return { status: 404, body: 'no migration runs in this gateway' };
  const query = Query.parse((req.url ?? '').split('?')[1] ?? '') ?? Query.empty;
  const caller = callerOf(await access.resolve(tokenOf(req, query) || access.defaultToken));
  const isAllowed = caller.permissions.allowsPlain('operator', 'read');
  const refusal = refusalOf(caller) ?? (isAllowed ? undefined : denied(caller, 'operator', 'read'));
  if (refusal !== undefined) return { status: refusal.status, body: String(refusal.body) };
  const given = ['reveal', 'evidence']
    .filter((name) => query.has(name))
    .map((name) => [name, query.get(name)] as const);
  const { status, body } = await migration.ask('report', Object.fromEntries(given), caller);
  if (status !== 200) return { status, body: typeof body === 'string' ? body : JSON.stringify(body) };
  const [{ parseReport }, { reportHtml }] = await Promise.all([
    import('../../migration/report/parse.ts'),
    import('../../migration/report/html/report-html.ts'),
  ]);
  const read = parseReport(typeof body === 'string' ? body : JSON.stringify(body));
  return read.ok ? { status: 200, body: reportHtml(read.value) } : { status: 500, body: read.error };
}
