import type { GateLimits } from '../../../../migration/report/thresholds.ts';
import { must } from '../../../../src/kernel/assert.ts';
import { cutOff, loseEntries, prefix } from '../../../sim/lib/scene.ts';
import type { Site } from '../../../sim/lib/site.ts';
import { mostGates } from '../../../support/skips.ts';

/** A group of three has a prefix in `local-reads`. `cause` closes the gates. `remedy` ends the cause, and does what their rows say. */
export interface SimulatedCase {
  readonly gates: readonly string[];
  /** Fields of the step, which is a cutover by default. */
  readonly step?: { readonly phase?: string; readonly evidence?: string };
  /** The gates are judged as `report gate` does, with these limits. */
  readonly limits?: Partial<GateLimits>;
  readonly groupSize?: 0;
  readonly cause: (site: Site) => unknown;
  readonly remedy: (site: Site) => unknown;
}

const migration = ({ scene }: Site) => scene.fleet.migration;
const key = (name: string): string => `${prefix}app/${name}`;

/** Consul responds so to the requests that match. */
function respond(site: Site, to: RegExp, status: number, body: () => string = () => '', headers = {}): void {
  migration(site).links.proxy = (_, request) =>
    to.test(request) ? { status, headers, body: Buffer.from(body()) } : undefined;
}

const heal =
  (waitMs: number) =>
  (site: Site): Promise<void> => {
    migration(site).links.proxy = () => undefined;
    site.scene.fleet.network.heal();
    return site.scene.pass(waitMs);
  };

async function healAndRestart(site: Site): Promise<void> {
  await heal(40_000)(site);
  await site.restart();
  await site.work(300);
  await site.scene.pass(6000);
}

async function repeat(site: Site, times: number, method: 'GET' | 'PUT', url: string): Promise<void> {
  for (let n = 0; n < times; n++)
    must(migration(site).process(site.scene.other)).request(method, url, undefined, () => {});
  await site.scene.pass(3000);
}

const lock = {
  cause: (site: Site): Promise<void> => {
    const { source } = migration(site);
    const { ID } = JSON.parse(source.ask('PUT', '/v1/session/create', '{"TTL":"60s","NodeChecks":[]}')) as {
      ID: string;
    };
    source.ask('PUT', `/v1/kv/${key('lock')}?acquire=${ID}`, 'held');
    return site.scene.pass(5000);
  },
  remedy: (site: Site): Promise<void> => {
    const { source } = migration(site);
    source.ask('PUT', `/v1/session/destroy/${source.holder(key('lock'))}`);
    return site.scene.pass(5000);
  },
};

const repairs = {
  cause: async (site: Site): Promise<void> => {
    respond(site, /app\/doubt/, 500);
    await site.request(site.scene.other, 'PUT', 'app/doubt', 'x');
    await site.scene.pass(8000);
  },
  remedy: heal(30_000),
};

const rehearsal = { cause: () => undefined, remedy: (site: Site) => site.order('rehearse', {}) };

export const simulatedCases: readonly SimulatedCase[] = [
  {
    gates: ['gateways-act-on-this-step', 'report-complete'],
    cause: ({ scene }) => cutOff(scene.fleet, must(scene.fleet.gateways[1])),
    remedy: heal(60_000),
  },
  {
    gates: ['report-same-term'],
    groupSize: 0,
    cause: async (site) => {
      await site.step('shadow');
      loseEntries(site.scene.fleet, must(site.scene.fleet.gateways[1]), 60_000);
      await site.order('step', { prefix, phase: 'local-reads', skip: mostGates, reason: 'test' });
    },
    remedy: heal(90_000),
  },
  {
    gates: ['source-reachable', 'mirror-complete', 'mirror-lag', 'report-copy-trouble'],
    cause: (site) => {
      respond(site, /./, 500, () => 'No cluster leader');
      return site.scene.pass(60_000);
    },
    remedy: heal(60_000),
  },
  { gates: ['report-tail-lag'], cause: (site) => site.cutLinks(12_000), remedy: heal(600_000) },
  // Only Consul Enterprise has namespaces, so no real one can be asked.
  {
    gates: ['source-edition'],
    cause: (site) => respond(site, /v1\/(namespaces|partitions|agent\/self)/, 200, () => '[{"Name":"team"}]'),
    remedy: heal(0),
  },
  {
    gates: ['copying-runs'],
    cause: (site) => site.order('pause', { reason: 'test' }),
    remedy: (site) => site.order('resume', {}),
  },
  {
    gates: ['mass-delete-breaker'],
    cause: async (site) => {
      for (let n = 0; n < 200; n++) migration(site).source.put(key(`many/${n}`), 'x');
      await site.scene.pass(10_000);
      migration(site).source.ask('DELETE', `/v1/kv/${key('many/')}?recurse`);
      await site.scene.pass(20_000);
    },
    remedy: (site) => site.order('breaker', { prefix, allow: true }).then(() => site.scene.pass(5000)),
  },
  { gates: ['repair-queue-empty', 'report-repair-oldest'], ...repairs },
  { gates: ['report-repair-queue'], limits: {}, ...repairs },
  { gates: ['no-held-locks'], ...lock },
  { gates: ['report-held-locks'], limits: { heldLocksMax: 0 }, ...lock },
  { gates: ['rollback-rehearsed'], ...rehearsal },
  { gates: ['report-rehearsed'], limits: {}, ...rehearsal },
  {
    gates: ['indexes-grow'],
    // Consul's index is a minute ahead of the gateways' clocks.
    cause: async (site) => {
      const index = (Date.parse((await site.report()).run.finishedAt) + 60_000) * 1000;
      respond(site, /ahead/, 404, undefined, { 'x-consul-index': String(index) });
      await repeat(site, 1, 'GET', '/v1/health/service/ahead');
    },
    remedy: (site) => heal(70_000)(site).then(() => site.work(100)),
  },
  {
    gates: ['way-back'],
    step: { phase: 'local-reads' },
    cause: async (site) => {
      await site.scene.cutOver();
      respond(site, /^PUT/, 403, () => 'Permission denied');
      await repeat(site, 1, 'PUT', `/v1/kv/${key('new')}`);
    },
    remedy: heal(30_000),
  },
  {
    gates: ['no-writes-past-the-gateways'],
    step: { phase: 'final' },
    cause: async (site) => {
      await site.scene.cutOver();
      migration(site).source.put(key('both'), 'direct');
      await repeat(site, 1, 'PUT', `/v1/kv/${key('both')}`);
    },
    remedy: (site) => site.order('quarantine-drop', { keys: [key('both')] }),
  },
  {
    gates: ['report'],
    step: { evidence: '2s' },
    cause: async (site) => {
      await site.work(100);
      await site.scene.cutOver();
      migration(site).links.proxy = (_, request) => (request.includes('recurse') ? 8000 : undefined);
      await site.step('local-reads');
    },
    remedy: heal(20_000),
  },
  {
    gates: ['report-persistent', 'report-non-transient', 'report-access'],
    step: { evidence: '30s' },
    cause: async (site) => {
      respond(site, /^GET.*app\/odd/, 403, () => 'Permission denied');
      await repeat(site, 40, 'GET', `/v1/kv/${key('odd')}`);
      await site.scene.pass(40_000);
    },
    remedy: (site) => healAndRestart(site).then(() => site.scene.pass(30_000)),
  },
  {
    gates: ['report-noise'],
    limits: { noiseMax: 0.4 },
    cause: async (site) => {
      let n = 0;
      const entry = () => ({
        Key: key('odd'),
        Value: btoa(`${n++}`),
        Flags: 0,
        LockIndex: 0,
        CreateIndex: 1,
        ModifyIndex: 1,
      });
      respond(site, /^GET.*app\/odd/, 200, () => JSON.stringify([entry()]), { 'x-consul-index': '1' });
      for (let round = 0; round < 20; round++) await repeat(site, 30, 'GET', `/v1/kv/${key('odd')}`);
    },
    remedy: (site) => healAndRestart(site).then(() => site.work(1500)),
  },
  { gates: ['report-sweep'], cause: () => undefined, remedy: (site) => site.order('verify', { prefix }) },
  {
    gates: ['report-sessions'],
    step: { evidence: '1s' },
    cause: (site) => site.readThroughCache(),
    remedy: healAndRestart,
  },
  {
    gates: ['report-staleness'],
    step: { evidence: '1s' },
    cause: async (site) => {
      await site.work(300);
      loseEntries(site.scene.fleet, site.scene.other, 4000);
      await site.work(400);
    },
    remedy: healAndRestart,
  },
  {
    gates: ['report-bypass-writes'],
    cause: async (site) => {
      await site.scene.pass(30_000);
      migration(site).source.put(key('direct'), 'x');
      await site.scene.pass(20_000);
    },
    remedy: heal(600_000),
  },
  {
    gates: ['report-unsupported-calls'],
    cause: (site) => repeat(site, 1, 'GET', '/v1/connect/ca/roots'),
    remedy: healAndRestart,
  },
  {
    gates: ['report-dropped'],
    // Only the comparison of a read that the gateway has served waits for a request to Consul.
    cause: (site) => repeat(site, 1500, 'GET', `/v1/kv/${key('1')}?stale`),
    remedy: healAndRestart,
  },
  {
    gates: ['report-window'],
    step: { evidence: '2m' },
    cause: (site) => site.restart(),
    remedy: heal(125_000),
  },
  {
    gates: ['report-age'],
    limits: { reportAgeMsMax: 20_000 },
    cause: async (site) => {
      const saved = await site.report();
      await site.scene.pass(30_000);
      return { saved };
    },
    remedy: () => undefined,
  },
  {
    gates: ['report-responses'],
    cause: (site) => {
      respond(site, /health\/service\/web/, 502);
      return repeat(site, 12, 'GET', '/v1/health/service/web');
    },
    remedy: healAndRestart,
  },
];
