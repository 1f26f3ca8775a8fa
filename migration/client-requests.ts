import type { Zones } from '../src/state/zones/zones.ts';
import { AclRequests } from './acl/acl-requests.ts';
import { serveSettings } from './fleet/fleet-settings.ts';
import { OtherDatacenters } from './fleet/other-datacenters.ts';
import type { SessionStrategy } from './locks/session-pairs.ts';
import { isFinished } from './ports/is-over.ts';
import { writesToConsul, type MigrationPart, type PartContext } from './ports/parts.ts';
import { DualWriter } from './dual-write/dual-writer.ts';
import { serveRuleTerms } from './dual-write/fleet-term.ts';
import { IntentLog } from './dual-write/intent-log.ts';
import { PhaseInterceptor } from './routing/phase-interceptor.ts';
import type { WritePauses } from './routing/write-pauses.ts';
import type { PartsStatus } from './status.ts';
import type { ConsulEvents } from './hosts/consul-events.ts';

/** For this long after a request without a token, the status counts on more of them. */
const anonymousMs = 60_000;

export interface ClientRequestsParts {
  readonly pauses: Pick<WritePauses, 'pauseOf'>;
  readonly zones: () => Zones;
  /** Undefined: this gateway has no `migration.source`. */
  readonly sessions: SessionStrategy | undefined;
  readonly events?: ConsulEvents | undefined;
}

/** The part of a migration that serves clients. Without `migration.source` it refuses what Consul would serve. */
export class ClientRequests implements MigrationPart {
  readonly interceptor: PhaseInterceptor;
  readonly acls: AclRequests;
  readonly intents: IntentLog;
  /** Undefined: this gateway has no `migration.source`, or is a trial. */
  readonly dual: DualWriter | undefined;
  readonly #context: PartContext;
  readonly #others: OtherDatacenters;

  constructor(context: PartContext, { pauses, zones, sessions, events }: ClientRequestsParts) {
    const { gateway } = context;
    this.#context = context;
    this.intents = new IntentLog(gateway);
    serveSettings(context, () => gateway.clock.monoMs() - this.interceptor.lastTokenlessMs < anonymousMs);
    serveRuleTerms(gateway, context.phases, pauses);
    this.dual = writesToConsul(context) ? new DualWriter(context, this.intents, zones) : undefined;
    this.#others = new OtherDatacenters(context);
    this.acls = new AclRequests(context, this.#others);
    this.interceptor = new PhaseInterceptor(context, {
      pauses,
      sessions,
      events,
      dual: this.dual,
      acls: this.acls,
    });
  }

  start(): void {
    this.intents.load();
    this.acls.pause.start();
    this.#others.start();
    this.interceptor.start();
    this.dual?.repairer.start();
  }

  async stop(): Promise<void> {
    void this.acls.pause.stop();
    this.#others.stop();
    this.interceptor.stop();
    await this.dual?.repairer.stop();
    await this.dual?.settled();
  }

  status(): PartsStatus['dual'] & Readonly<Record<string, unknown>> {
    const { proxy } = this.#context;
    // A late request, such as that of a report, fails once Consul is turned off. No later success would clear that error.
    const untroubled = isFinished(this.#context) ? { trouble: null, inTrouble: [] } : {};
    return {
      ...this.intents.status(),
      repairProblem: this.dual?.repairer.problem ?? null,
      waitingAtSource: this.interceptor.waitingAtSource,
      source: proxy === undefined ? null : { ...proxy.status, ...untroubled },
    };
  }
}
