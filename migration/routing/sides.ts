import type { Reply } from '../../compat/wire/http.ts';
import type { RoutedRequest } from '../../compat/routes/serve-locally.ts';
import type { Routed } from './routed-request.ts';
import type { SourcePass } from './source-pass.ts';

/** What the rules for ACLs, snapshots and autopilot need of the router. */
export interface Sides {
  readonly consul: Pick<SourcePass, 'pass' | 'passUnruled' | 'ownsAny'>;
  /** Resolves to the response for a routed request. Without `routed`, the request is routed from the beginning. */
  readonly respond: (asked: RoutedRequest, routed?: Routed) => Promise<Reply>;
}
