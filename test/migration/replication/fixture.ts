import { defaultAclSettings } from '../../support/acl-settings.ts';
import { ReplicaPhases, ruleAt } from '../../../migration/fleet/replica-phases.ts';
import type { GatewayMember, GatewayPort, SourceSettings } from '../../../migration/ports/gateway-port.ts';
import type { MigrationSettings, PartContext, ConsulContext } from '../../../migration/ports/parts.ts';
import {
  openConsulReplication,
  type ConsulReplication,
} from '../../../migration/replication/consul-replication.ts';
import type { ReplicationLimits } from '../../../migration/replication/limits.ts';
import type { ReplicationReader } from '../../../migration/replication/reader/replication-reader.ts';
import { SourceProxy } from '../../../migration/consul/proxy/source-proxy.ts';
import type { Command, CommandOutcome } from '../../../src/state/command.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { migrationSource, phaseRules } from '../../../src/state/migration/rules.ts';
import type { MigrationKind, Phase } from '../../../src/state/migration/phases.ts';
import { decodeKv } from '../../../src/state/values.ts';
import { StateFixture } from '../../support/state.ts';
import { openConsul } from '../../../migration/consul/consul.ts';
import { ConsulIdentity } from '../../../migration/consul/cluster/consul-identity.ts';
import { systemClock } from '../../../src/io/host/clock.ts';
import { unrestricted } from '../../../compat/acl/access-control.ts';
import { noEvidence } from '../../support/idle-ports.ts';
import { defaultsOf } from '../../../compat/config/own-key.ts';
import { migrationKeys } from '../../../compat/config/own-keys.ts';

export const fastLimits: Partial<ReplicationLimits> = {
  restMs: 1,
  doubtMs: 30,
  tickMs: 10,
  identityMs: 50,
  waitMs: 2000,
};

/** What survives a crash of the gateway: its database. */
export class Disk {
  readonly state = new StateFixture();
}

/** A gateway in memory with one replication. */
export class ReplicationFixture {
  readonly state: StateFixture;
  readonly phases: ReplicaPhases;
  readonly marks: string[] = [];
  readonly commands: Command[] = [];
  readonly replication: ConsulReplication;
  members: GatewayMember[] = [{ nodeId: 'gateway-id', nodeName: 'gateway', region: '', alive: true }];
  isRunner = true;
  isCoreBusy = false;
  /** Whether a dual write of the key is under way. */
  isOpen: (key: string) => boolean = () => false;
  /** Is added to the monotonic clock. */
  skippedMs = 0;
  /** What other gateways have not acknowledged. */
  unacknowledged = { messages: 0, bytes: 0 };
  /** Called before each command is decided. The command fails with what it throws. */
  beforeCommand: (command: Command) => void = () => undefined;
  readonly #listeners = new Set<(touched: ReadonlySet<string>) => void>();
  readonly #runnerListeners = new Set<() => void>();

  constructor(
    reader: ReplicationReader | undefined,
    options: {
      readonly disk?: Disk;
      readonly limits?: Partial<ReplicationLimits>;
      readonly source?: SourceSettings;
    } = {},
  ) {
    this.state = (options.disk ?? new Disk()).state;
    const { store } = this.state;
    this.phases = new ReplicaPhases(() => ({ rules: phaseRules(store), source: migrationSource(store) }));
    this.phases.becameKnown();
    const source: SourceSettings = options.source ?? {
      addresses: ['fake'],
      token: '',
      tls: {},
      requestsPerSecondMax: 500,
      connectionsMax: 64,
      timeoutMs: 5000,
    };
    const settings: MigrationSettings = {
      ...defaultsOf(migrationKeys),
      source,
      writePauseMsMax: 1,
      lagMsMax: 1,
      reverseKeysMax: 1,
      acl: defaultAclSettings,
      shadowPercent: 0,
      shadowRequestsPerSecondMax: 1,
      reportWindowMs: 1,
      bypassWindowMs: 600_000,
      isSet: () => false,
    };
    const gateway = this.#gateway();
    const context: Partial<PartContext> = {
      gateway,
      consul: openConsul(gateway, new SourceProxy(gateway, source), source),
      identity: new ConsulIdentity(gateway, this.phases, undefined),
      phases: this.phases,
      settings,
      copier: {
        isHereOf: this,
        get isThisGateway(): boolean {
          return this.isHereOf.isRunner;
        },
        nodeName: 'gateway',
        onChange: (listener) => {
          this.#runnerListeners.add(listener);
          return () => this.#runnerListeners.delete(listener);
        },
      } as PartContext['copier'] & { isHereOf: ReplicationFixture },
      callerOf: () => unrestricted,
      evidence: {
        ...noEvidence,
        mark: (what, detail) => this.marks.push(`${what}: ${detail}`),
      },
    };
    this.replication = openConsulReplication(context as ConsulContext, {
      isOpen: (key) => this.isOpen(key),
      limits: { ...fastLimits, ...options.limits },
      ...(reader === undefined ? {} : { reader }),
    });
  }

  step(of: MigrationKind, prefix: string, phase: Phase): CommandOutcome {
    const stored = ruleAt(this.phases, of, prefix);
    return this.run({
      kind: 'migration-step',
      of,
      prefix,
      phase,
      expectStep: stored?.step ?? 0,
      reason: 'test',
      overridden: [],
      fences: [],
    });
  }

  setRunner(isRunner: boolean): void {
    this.isRunner = isRunner;
    for (const listener of this.#runnerListeners) listener();
  }

  run(command: Command): CommandOutcome {
    const { outcome, touched } = this.state.step(command);
    if ([...touched].some((topic) => topic.startsWith('migration'))) this.phases.refresh();
    for (const listener of this.#listeners) listener(touched);
    return outcome;
  }

  /** Live keys and their values. */
  keys(prefix = ''): Record<string, string> {
    const found: Record<string, string> = {};
    for (const row of this.state.store.range(Kind.kv, prefix, undefined)) {
      if (row.value === null || !row.key.startsWith(prefix)) continue;
      found[row.key] = Buffer.from(decodeKv(row.value).value).toString();
    }
    return found;
  }

  get counts(): { copied: number; deleted: number } {
    const { rules } = this.replication.status() as {
      rules: { counts: { copied: number; deleted: number } }[];
    };
    return rules[0]?.counts ?? { copied: -1, deleted: -1 };
  }

  #gateway(): GatewayPort {
    const log = { info: () => undefined, warn: () => undefined, error: logError, debug: () => undefined };
    const port: Partial<GatewayPort> = {
      nodeId: 'gateway-id',
      nodeName: 'gateway',
      datacenter: 'dc1',
      view: this.state.store,
      propose: async (command) => {
        await new Promise<void>((resolve) => setImmediate(resolve));
        this.beforeCommand(command);
        this.commands.push(command);
        return this.run(command);
      },
      onCommit: (listener) => {
        this.#listeners.add(listener);
        return () => this.#listeners.delete(listener);
      },
      gateways: () => this.members,
      backlog: () => this.unacknowledged,
      isCoreBusy: () => this.isCoreBusy,
      clock: {
        ...systemClock,
        sleep: (ms, signal) => systemClock.sleep(ms, signal),
        monoMs: () => performance.now() + this.skippedMs,
      },
      random: Math.random,
      log,
      metrics: {
        counter: () => () => undefined,
        gauge: () => undefined,
        gauges: () => undefined,
        histogram: () => () => undefined,
      },
    };
    return port as GatewayPort;
  }
}

function logError(fields: object, message: string): void {
  if ('err' in fields) console.error(message, fields.err);
}

/** Waits until `holds`. After too long it fails with what `shown` answers. */
export async function until(
  isSo: () => boolean,
  shown: () => unknown = () => '',
  msMax = 50_000,
): Promise<void> {
  const endMs = performance.now() + msMax;
  while (!isSo()) {
    if (performance.now() > endMs) throw new Error(`waited in vain: ${JSON.stringify(shown())}`);
    await new Promise<void>((resolve) => setTimeout(resolve, 5));
  }
}
