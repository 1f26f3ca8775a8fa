import { parseJson, renderJson } from '../../compat/wire/go-json.ts';
import { withQuery, type ApiRequest } from '../../compat/wire/http.ts';
import type { Command } from '../../src/state/command.ts';
import { readGroups } from '../../src/state/groups.ts';
import { Kind } from '../../src/state/kinds.ts';
import { getKv } from '../../src/state/kv/kv.ts';
import { sourceIndexOf } from '../../src/state/migration/source-index.ts';
import { readGrants, Zones } from '../../src/state/zones/zones.ts';
import { withSourceIndexes } from '../dual-write/client-txn.ts';
import { isTree, pathOf, type WriteTarget } from '../dual-write/write-target.ts';
import { inTime } from '../ports/in-time.ts';
import type { PartContext } from '../ports/parts.ts';
import { ask, serve, type RequestOf } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';

type Written = RequestOf<typeof calls.written>;
type KeyIndex = RequestOf<typeof calls.consulIndexes>[number];

/** A gateway's index is a time in microseconds, far above any index of Consul. */
const consulIndexMax = 2n ** 50n;

/** How long a server delays its answer for a write to arrive. After that Consul serves the key until the write is here. */
const arrivalMsMax = 250;
/** How long Consul serves a key whose write does not arrive. Replication from Consul brings it by then. */
const awaitedMsMax = 5000;

/**
 * Lets any server of a group serve a client in `local-reads`, so that a load balancer may send each request to another server.
 *
 * 1. A write is acknowledged only when the other servers have it, or know that they lack it and forward reads of the key.
 * 2. Each server shows indexes of its own. A `?cas=` with another server's index is sent to Consul with the index that Consul
 *    gave that version, which only the other server can tell.
 *
 * Rule 1 has a gap. A server that does not respond delays a write by the call's time limit of one second, and the write is then
 * acknowledged without it. If that server was only stalled or cut off, it serves the older value until the call or replication
 * reaches it, so a client can miss its own write there.
 */
export class GroupPeers {
  readonly #context: PartContext;
  readonly #awaited = new Set<Written>();

  constructor(context: PartContext) {
    this.#context = context;
    const { gateway } = context;
    serve(gateway, calls.written, (written) => this.#expect(written));
    serve(gateway, calls.consulIndexes, (asked) => asked.map((each) => this.#consulIndex(each)));
  }

  /** Whether another server has acknowledged a write of the key that is not here yet. `below`: or of a longer key. */
  isAwaited(key: string, below: boolean): boolean {
    for (const { paths } of this.#awaited) {
      for (const { path, isTree: isOfTree } of paths)
        if ((isOfTree ? key.startsWith(path) : key === path) || (below && path.startsWith(key))) return true;
    }
    return false;
  }

  /** Rule 1. `isStored`: whether this server has the write. */
  async announce(targets: readonly WriteTarget[], isStored: boolean): Promise<void> {
    const { gateway } = this.#context;
    const paths = targets.map((target) => {
      const path = pathOf(target);
      const row = isStored && !isTree(target) ? gateway.view.get(Kind.kv, path) : undefined;
      return { path, isTree: isTree(target), stamp: row?.stamp ?? null };
    });
    const written: Written = { paths, head: isStored ? gateway.ownHead() : null };
    await Promise.allSettled(this.names().map((name) => ask(gateway, name, calls.written, written)));
  }

  /** Rule 2: the request with Consul's indexes. Undefined: it has no index of another server. */
  withConsulIndexes(request: ApiRequest, command: Command): Promise<ApiRequest> | undefined {
    const { gateway } = this.#context;
    const foreign = conditionsOf(command)
      .filter(({ index }) => index > consulIndexMax && index <= Number.MAX_SAFE_INTEGER)
      .map(({ key, index }) => ({ key, index: Number(index) }))
      .filter(({ key, index }) => getKv(gateway.view, key)?.modifyIndex !== index);
    if (foreign.length === 0) return undefined;
    const answers = this.names().map(async (name) => {
      const told = await ask(gateway, name, calls.consulIndexes, foreign);
      if (!told.some(Boolean)) throw new Error('this server has shown none of the indexes');
      return told;
    });
    // A single index needs only the server that has shown it. A transaction may have indexes of several servers.
    const asked = foreign.length === 1 ? [Promise.any(answers)] : answers;
    return Promise.allSettled(asked).then((all) => {
      const told = all.flatMap((each) => (each.status === 'fulfilled' ? [each.value] : []));
      return replaceIndexes(request, command, (key, index) => {
        const at = foreign.findIndex((each) => each.key === key && BigInt(each.index) === index);
        return BigInt(told.map((indexes) => indexes[at]).find(Boolean) ?? index);
      });
    });
  }

  async #expect(written: Written): Promise<null> {
    const { gateway } = this.#context;
    this.#awaited.add(written);
    const arrived = this.#untilArrived(written).finally(() => this.#awaited.delete(written));
    if (written.head !== null) await inTime(gateway, arrivalMsMax, arrived);
    return null;
  }

  /** The writer's log is not enough: the replication from Consul may have brought the write to the writer first. */
  async #untilArrived({ paths, head }: Written): Promise<void> {
    const { gateway } = this.#context;
    if (head === null) return gateway.clock.sleep(awaitedMsMax);
    const hasKeys = (): boolean =>
      paths.every(
        ({ path, stamp }) => stamp === null || (gateway.view.get(Kind.kv, path)?.stamp ?? 0) >= stamp,
      );
    let stop = (): void => undefined;
    const keys = new Promise<void>((resolve) => {
      if (hasKeys()) resolve();
      else stop = gateway.onCommit(() => (hasKeys() ? resolve() : undefined));
    });
    const needsLog = paths.some(({ stamp }) => stamp === null);
    const log = needsLog ? gateway.untilSeen(head.origin, head.seq, awaitedMsMax) : undefined;
    await inTime(gateway, awaitedMsMax, Promise.allSettled([keys, log]));
    stop();
  }

  /** 0: this server does not show the index for the key. */
  #consulIndex({ key, index }: KeyIndex): number {
    const { gateway, phases } = this.#context;
    const row = getKv(gateway.view, key);
    if (row?.modifyIndex !== index || row.timeline < (phases.source?.timeline ?? 0)) return 0;
    return sourceIndexOf(new Zones(readGrants(gateway.view)), row) ?? 0;
  }

  /** The names of the other live servers of this server's groups. */
  names(): readonly string[] {
    const { gateway } = this.#context;
    const seated = [...readGroups(gateway.view).values()]
      .filter(
        ({ heirId, seats }) => heirId === undefined && seats.some(({ nodeId }) => nodeId === gateway.nodeId),
      )
      .flatMap(({ seats }) => seats.map(({ nodeId }) => nodeId));
    if (seated.length === 0) return [];
    return gateway
      .gateways()
      .filter(({ alive, nodeId }) => alive && nodeId !== gateway.nodeId && seated.includes(nodeId))
      .map(({ nodeName }) => nodeName);
  }
}

function conditionsOf(command: Command): readonly { readonly key: string; readonly index: bigint }[] {
  if (command.kind === 'kv-put')
    return command.mode.kind === 'cas' ? [{ key: command.key, index: command.mode.index }] : [];
  if (command.kind === 'kv-delete')
    return command.cas === undefined ? [] : [{ key: command.key, index: command.cas }];
  return command.kind === 'txn' ? command.ops.flatMap((op) => (op.kind === 'kv' ? [op] : [])) : [];
}

function replaceIndexes(
  request: ApiRequest,
  command: Command,
  replace: (key: string, index: bigint) => bigint,
): ApiRequest {
  const [single] = command.kind === 'txn' ? [] : conditionsOf(command);
  if (single !== undefined) return withQuery(request, 'cas', String(replace(single.key, single.index)));
  const body = parseJson(Buffer.from(request.body).toString());
  if (!body.ok || !Array.isArray(body.value)) return request;
  return {
    ...withQuery(request, 'cas', undefined),
    body: Buffer.from(renderJson(withSourceIndexes(body.value, replace))),
  };
}
