import { errorText } from '../../../src/kernel/error-text.ts';
import { findAcl, getAcl } from '../../../src/state/acl/values.ts';
import { uuidProblem } from '../../../src/state/sessions/id.ts';
import { followOfAcls } from '../../../src/state/sharing/settings.ts';
import type { ReadView } from '../../../src/state/store.ts';
import { failure, type ApiRequest, type Reply } from '../../wire/http.ts';
import { decodeJsonBody } from '../../wire/json-body.ts';
import type { AclPort } from './acl-port.ts';
import { GoFields } from '../../wire/go-json.ts';

/**
 * Where the ACLs follow another datacenter, it writes policies, roles and global tokens. The client gets its response once the
 * copy has the change. Undefined: the request is this datacenter's.
 */
export async function writtenAtHome(
  request: ApiRequest,
  view: ReadView,
  acl: AclPort,
): Promise<Reply | undefined> {
  const home = followOfAcls(view)?.home;
  if (home === undefined || !acl.isOn) return undefined;
  let isGlobal = writesGlobal(request, view);
  if (isGlobal === undefined) {
    // It may be a local token that another gateway has just made.
    await acl.catchUp();
    isGlobal = writesGlobal(request, view) ?? true;
  }
  if (!isGlobal) return undefined;
  let reply: Reply;
  try {
    reply = await acl.askHome(request);
  } catch (error) {
    const why = errorText(error);
    return failure(
      500,
      `No cluster leader: datacenter ${home} writes policies, roles and global tokens (${why})`,
    );
  }
  // The write has happened, so a copy that cannot catch up now does not change the response.
  if (reply.status === 200) await acl.catchUp();
  return reply;
}

/** Undefined: it names a token that this gateway does not have. */
export function writesGlobal(request: ApiRequest, view: ReadView): boolean | undefined {
  const scope = aclWriteScope(request);
  if (typeof scope === 'string') return scope === 'global';
  const { accessorId } = scope;
  if (accessorId === undefined) return findAcl(view, 'token', request.token)?.value.local === false;
  const existing = uuidProblem(accessorId) === undefined ? getAcl(view, 'token', accessorId) : undefined;
  return existing && !existing.value.local;
}

/** Whether a write concerns all datacenters, or the token on which that depends. Without an id it is the caller's own. */
export function aclWriteScope({
  path,
  rest,
  body,
}: ApiRequest): 'global' | 'local' | { readonly accessorId?: string } {
  const [, , area, what] = path.split('/');
  if (area !== 'acl') return 'local';
  switch (what) {
    case 'policy':
    case 'role':
    case 'create':
    case 'update':
    case 'clone':
    case 'destroy':
      return 'global';
    case 'logout':
      return {};
    case 'token': {
      const [accessorId = ''] = rest.split('/');
      if (accessorId !== '') return { accessorId };
      const decoded = decodeJsonBody(body);
      return decoded.ok && !new GoFields(decoded.value, 'ACLToken').bool('Local') ? 'global' : 'local';
    }
    default:
      return 'local';
  }
}
