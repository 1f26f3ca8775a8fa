import { forwardedToken } from '../../compat/proxy/upstream-request.ts';
import { aclWriteScope } from '../../compat/routes/acl/at-home.ts';
import { isOtherDatacenter } from '../../compat/routes/datacenter.ts';
import type { RoutedRequest } from '../../compat/routes/serve-locally.ts';
import { failure, type ApiRequest, type Reply } from '../../compat/wire/http.ts';
import { inTime, until } from '../../src/kernel/clock.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { aclPauseMsMax } from '../../src/state/migration/phases.ts';
import { askOtherDatacenter, askAll, failuresOf, serve } from '../calls/calls.ts';
import { calls } from '../calls/table.ts';
import { decodeObject } from '../consul/read/decode.ts';
import { readAclPrimary, readDatacenters } from '../consul/read/inventory.ts';
import type { OtherDatacenters } from '../fleet/other-datacenters.ts';
import { cutOverDatacenters, heardDatacenters, type DatacenterProgress } from '../ports/heard-datacenters.ts';
import type { PartContext } from '../ports/parts.ts';

// Writes of policies, roles and global tokens in a federation. Consul sends them to its primary datacenter, whose Consul no longer
// counts once the gateways there have imported the ACLs.
//
// Promise: no gateway of any datacenter acknowledges such a write that the import lacks.
//
// Mechanism: the primary's write pause (./acl-pause.ts) counts only when every gateway of the secondaries has stored it.
//
//     primary:     pause on         import                                 or: pause off
//     secondary:   pause, confirm   refuse, until its own import               forward the paused writes to Consul
//
// A secondary also asks the primary before each write. That ends a pause, and informs a secondary that the operator has skipped.

/** How long a write waits for the primary's reply, and how often a paused write asks again. */
const [askMsMax, askEveryMs] = [2000, 500];

export class GlobalAclWrites {
  /** The forwarded writes with `?dc=`. The write pause of this datacenter counts only the others itself. */
  forwardingToOtherDatacenters = 0;
  readonly #context: PartContext;
  readonly #others: OtherDatacenters;
  #primary: string | undefined;
  #forwarding = 0;

  constructor(context: PartContext, others: OtherDatacenters) {
    const { gateway } = context;
    this.#context = context;
    this.#others = others;
    serve(gateway, calls.globalAclsPaused, async ({ primary, waitMs }) => {
      void this.#readPrimary();
      await others.store([primary]);
      if (
        primary.acls.state === 'paused' &&
        !(await until(gateway.clock, () => this.#forwarding === 0, waitMs))
      )
        throw new Error('Consul has not responded to its last writes of ACLs');
      return {};
    });
    serve(gateway, calls.pauseGlobalAcls, async ({ without, ...request }) => {
      const members = gateway
        .gateways()
        .filter(({ nodeName }) => !without.includes(`${nodeName}.${gateway.datacenter}`));
      const answers = await askAll(gateway, members, calls.globalAclsPaused, request);
      return failuresOf(answers).map(({ why }) => why);
    });
  }

  /** Whether a write of ACLs must go through `forward`. */
  get isFederated(): boolean {
    const { wan, view } = this.#context.gateway;
    return heardDatacenters(view).length > 0 || (wan?.datacenters().length ?? 0) > 0;
  }

  /** In the primary: tells the secondaries the state of the pause. Returns why some have not confirmed it. */
  async confirm(without: readonly string[], waitMs: number): Promise<readonly string[]> {
    const { gateway } = this.#context;
    const request = { primary: this.#others.own(), without, waitMs };
    const problems = (await this.#secondaries()).map(async (name) => {
      const whys = await askOtherDatacenter(gateway, name, calls.pauseGlobalAcls, request).catch(
        (error: unknown) => [errorText(error)],
      );
      return whys.length === 0 ? [] : [`${name} (${whys.join('; ')})`];
    });
    return (await Promise.all(problems)).flat();
  }

  /** Calls `send` unless the write would be lost. */
  async forward({ request, context }: RoutedRequest, send: () => Promise<Reply>): Promise<Reply> {
    const { clock, datacenter } = this.#context.gateway;
    const read = await this.#readPrimary();
    const primary = read === datacenter ? (context.gateway.primaryDatacenter ?? read) : read;
    const isOwn = !isOtherDatacenter(request, context);
    if ((isOwn && primary === datacenter) || !(await this.#isGlobal(request))) return send();
    for (const dueMs = clock.monoMs() + aclPauseMsMax; ; await clock.sleep(askEveryMs)) {
      if (primary !== undefined) await inTime(clock, askMsMax, this.#others.refresh(primary));
      if (isOwn && context.acl?.isOn === true) return send();
      const importer = this.#importer(primary);
      if (importer === undefined) break;
      if (importer.acls.state === 'imported' || clock.monoMs() >= dueMs)
        return refusal(importer, isOwn ? datacenter : request.query.get('dc'));
    }
    const count = (by: number): void => {
      this.#forwarding += by;
      if (!isOwn) this.forwardingToOtherDatacenters += by;
    };
    count(1);
    return send().finally(() => count(-1));
  }

  /** While Consul does not name its primary, any other datacenter may be it. */
  #importer(primary: string | undefined): DatacenterProgress | undefined {
    const { view, datacenter } = this.#context.gateway;
    const known = primary === datacenter ? [this.#others.own()] : heardDatacenters(view);
    return known.find(({ name, acls }) => acls.state !== 'consul' && name === (primary ?? name));
  }

  /** A secondary's new leader also reports no replication for a moment, so only the name of another datacenter is kept. */
  async #readPrimary(): Promise<string | undefined> {
    const { consul, gateway } = this.#context;
    if (consul === undefined || this.#primary !== undefined) return this.#primary;
    const read = await readAclPrimary(consul.forClient, gateway.datacenter);
    if (!read.ok) return undefined;
    return read.value === '' ? gateway.datacenter : (this.#primary = read.value);
  }

  /** The secondary datacenters that have gateways. The gate `no-other-datacenters` names the others. */
  async #secondaries(): Promise<readonly string[]> {
    const { consul, gateway } = this.#context;
    const names = [...new Set([...(gateway.wan?.datacenters() ?? []), ...cutOverDatacenters(gateway.view)])];
    if (consul === undefined || names.length === 0) return names;
    if (((await this.#readPrimary()) ?? gateway.datacenter) !== gateway.datacenter) return [];
    const federated = await readDatacenters(consul);
    return federated.ok ? names.filter((name) => federated.value.includes(name)) : names;
  }

  /** A token that Consul does not show may be a global one that it has not replicated yet. */
  async #isGlobal(request: ApiRequest): Promise<boolean> {
    const scope = aclWriteScope(request);
    if (typeof scope === 'string') return scope === 'global';
    const answer = await this.#context.consul?.forClient.ask({
      method: 'GET',
      path: `/v1/acl/token/${encodeURIComponent(scope.accessorId ?? 'self')}?dc=${encodeURIComponent(request.query.get('dc'))}`,
      token: forwardedToken(request.token),
    });
    const token =
      answer?.kind === 'answer' && answer.status === 200 ? decodeObject(answer.body.toString()) : undefined;
    return token?.ok !== true || token.value?.['Local'] !== true;
  }
}

function refusal({ name, acls }: DatacenterProgress, secondary: string): Reply {
  const [why, remedy] =
    acls.state === 'imported'
      ? ['has imported the ACLs', `Run "grapevine migrate finish" in ${secondary}`]
      : ['is importing the ACLs, or has been unreachable since it began', 'Try again'];
  return failure(
    500,
    `No cluster leader: datacenter ${name} ${why}, so Consul must not change policies, roles or global tokens. Nothing was changed. ${remedy}`,
  );
}
