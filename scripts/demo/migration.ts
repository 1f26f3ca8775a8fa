import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { makeToken, rightsOfClient, rightsOfGateways } from './access.ts';
import { ask, askJson, readKey, until, writeKey } from './requests.ts';
import { fillWithBelievableData } from './data.ts';
import { gatewayName, isShort, regions, type Fleet } from './fleet.ts';
import { Operator } from './operator.ts';
import { evidence, Reports } from './reports.ts';
import { LiveClients, Watcher } from './clients.ts';
import { grapevine, root, show, type Agent } from './processes.ts';
import { heading, ms, say, sayCommand, check } from './terminal.ts';

// Moves one prefix of a live Consul from passthrough to a cutover and back again, while clients go on working.

const prefix = 'app/';
const settleMsMax = 45_000;
/** The operator orders steps at the gateway of this region. */
const operatorRegion = 'us';

/** How many compared reads a report of the demo needs, and how long it waits for them. */
const comparedWanted = isShort ? 60 : 1100;
const gatherMsMax = 40_000;
const thinkMs = isShort ? 80 : 35;
const keysWritten = isShort ? 30 : 150;

/** `token`: the gateways' own at the source. */
export const sourceSettings = (source: string, token: string): Readonly<Record<string, unknown>> => ({
  migration: {
    source,
    token,
    limits: { requests_per_second: 400, lag: '10s', ...(isShort ? { hold: '8s' } : {}) },
    shadow: { percent: 100, requests_per_second: 400 },
  },
  ...(isShort ? { performance: { rpc_hold_timeout: '2s' } } : {}),
});

interface Demo {
  readonly source: Agent;
  readonly consul: readonly [string];
  readonly fleet: Fleet;
  readonly clients: LiveClients;
  readonly watcher: Watcher;
  readonly operator: Operator;
  readonly reports: Reports;
}

/** Answers what a user may do next. */
export async function showMigration(
  source: Agent,
  consul: readonly [string],
  startFleet: (token: string) => Promise<Fleet>,
): Promise<string> {
  const place = process.env['GRAPEVINE_DEMO_OUT'] ?? join(root, 'demo-out');
  mkdirSync(place, { recursive: true });
  const filled = await fillWithBelievableData(source.url);
  const settings = await askJson<string[]>(`${source.url}/v1/kv/${prefix}?keys`);
  const names = ['anna', 'bela', 'carl', 'dora', 'emil', 'fay'];
  const tokens = await Promise.all(names.map((name) => makeToken(source.url, name, rightsOfClient(prefix))));
  const clients = new LiveClients({
    clients: names.map((name, i) => ({ name, token: tokens[i] ?? '', urls: [source.url] })),
    prefix,
    settings,
    thinkMs,
  });
  clients.start();
  await clients.work(keysWritten, settleMsMax);
  say(
    `It holds ${filled.keys} keys, ${filled.nodes} nodes, ${filled.services} service instances and a held lock. Six clients work on\n` +
      `${prefix} all the time, each with a token of its own, and keep a record of every write that was acknowledged to them: ${clients.summary}.`,
  );

  heading('Three gateways beside it, and clients behind them');
  const fleet = await startFleet(await makeToken(source.url, 'gateways', rightsOfGateways));
  const watcher = new Watcher(fleet.gateways.ap.url, `${prefix}checkout/log_level`, tokens[0] ?? '');
  const operator = new Operator(fleet.gateways[operatorRegion].url, prefix);
  const reports = new Reports(fleet.gateways[operatorRegion].url, prefix, place);
  const demo: Demo = { source, consul, fleet, clients, watcher, operator, reports };
  try {
    await moveClientsBehind(demo);
    await walk(demo);
  } finally {
    await Promise.all([clients.stop(), watcher.stop()]);
  }
  return `  ${place}/after.html  in a browser: the report, with its curves
  less docs/runbook.md    a real migration, on one page
  less docs/migration.md  phases, gates, what a cutover does
  less docs/report.md     what each figure of a report means
  less docs/failures.md   what happens when gateways fail`;
}

async function walk(demo: Demo): Promise<void> {
  heading('What is there, and what stands in the way');
  await demo.operator.run(['migrate', 'plan']);

  heading(`mirror: ${prefix} is copied, and followed`);
  await demo.operator.untilGreen('mirror');
  await demo.operator.step('mirror');
  await demo.operator.untilGreen('dual');
  await showCopied(demo);

  heading('dual: writes go to Consul first, then here');
  await demo.operator.step('dual');
  await showDual(demo);

  heading('shadow: reads are answered by Consul, and compared with here');
  await demo.operator.untilGreen('shadow');
  await demo.operator.step('shadow');
  await gather(demo);
  await demo.reports.take('before', 'equal');

  heading('A fault: kill -9 of the gateway that copies');
  await showFault(demo);

  heading('A mistake: copying is paused, and somebody changes a key at Consul');
  await showMistake(demo);
  await demo.reports.take('after', 'different');
  await demo.reports.compare();

  heading('The cause is fixed, and a new window of evidence begins');
  await fixMistake(demo);

  heading('local-reads: reads are answered here, writes still go to Consul first');
  await demo.operator.untilGreen('local-reads');
  await demo.operator.step('local-reads');
  await showOwnWrite(demo);
  await showStranger(demo, 'before the cutover');

  heading('Before the cutover: every key compared, the rollback rehearsed');
  await demo.operator.verify(settleMsMax);
  await demo.operator.rehearse();

  heading('cutover: this fleet decides');
  await cutOver(demo);
  await showStranger(demo, 'after the cutover');

  heading('Region ap is cut off from the others');
  await showCutOff(demo);

  heading('The way back: Consul decides again');
  await demo.operator.untilGreen('local-reads');
  await demo.operator.step('local-reads', ['-reason', 'to show the way back']);
  await demo.clients.work(keysWritten, settleMsMax);

  heading('The count: every write that was acknowledged');
  await count(demo);
}

async function moveClientsBehind(demo: Demo): Promise<void> {
  const { fleet, clients, source } = demo;
  // A gateway that has just started refuses requests until it has heard how far the migration is.
  const known = await until(async () => {
    const read = await Promise.all(
      regions.map((region) => readKey(fleet.gateways[region].url, `${prefix}checkout/owner`)),
    );
    const copiers = await Promise.all(
      regions.map(async (region) => {
        const url = `${fleet.gateways[region].url}/v1/grapevine/migration/status`;
        return (await askJson<{ readonly runner: string | null }>(url)).runner;
      }),
    );
    return read.every((value) => value !== undefined) && new Set(copiers).size === 1 && copiers[0] !== null;
  }, settleMsMax);
  check(known !== undefined, 'The gateways know the source; everything is passthrough.');
  const urls = regions.map((region) => fleet.gateways[region].url);
  for (const [i, client] of clients.clients.entries()) {
    if (i >= 4) continue;
    client.urls = [...urls.slice(i % 3), ...urls.slice(0, i % 3)];
  }
  const through = await ask('GET', `${fleet.gateways.ap.url}/v1/kv/${prefix}checkout/owner?raw`);
  const direct = await ask('GET', `${source.url}/v1/kv/${prefix}checkout/owner?raw`);
  check(
    through.text === direct.text && through.status === 200,
    `Four clients now send their requests to gateways, two still go straight to Consul. GET through gateway-ap: ${through.status} ${through.text}`,
  );
  await clients.work(keysWritten, settleMsMax);
  await demo.operator.run(['members']);
}

async function showCopied(demo: Demo): Promise<void> {
  await demo.operator.run(['migrate', 'status']);
  const { source, consul, watcher } = demo;
  const key = `${prefix}checkout/log_level`;
  const put = ['kv', 'put', `-http-addr=${source.url}`, key, 'debug'];
  await show(consul, put);
  const woken = await until(() => Promise.resolve(watcher.last === 'debug'), settleMsMax);
  check(woken !== undefined, `A client that blocks on it at gateway-ap woke: ${watcher.last}`);
}

async function showDual(demo: Demo): Promise<void> {
  const { source, fleet, clients } = demo;
  const key = `${prefix}demo/dual`;
  const answer = await writeKey(fleet.gateways.us.url, key, 'one write, two homes');
  const there = await readKey(source.url, key);
  check(
    answer.text === 'true' && there === 'one write, two homes',
    `PUT at gateway-us: ${answer.text} after ${ms(answer.ms)}; at Consul: ${there}`,
  );
  await clients.work(keysWritten, settleMsMax);
  await demo.operator.run(['migrate', 'verify', prefix], [0, 1]);
}

/** Lets clients work until enough of their reads were compared. */
async function gather(demo: Demo): Promise<void> {
  const { clients } = demo;
  await clients.work(keysWritten, settleMsMax);
  let compared = 0;
  const enough = await until(async () => {
    await new Promise((resolve) => setTimeout(resolve, 300));
    const { totals, coverage } = await demo.reports.peek();
    ({ compared } = totals);
    return compared >= comparedWanted && (coverage.continuousMs ?? 0) >= Number.parseInt(evidence, 10) * 1000;
  }, gatherMsMax);
  check(
    compared > 0,
    `${compared} reads were compared, off the clients' way${enough === undefined ? ' (this machine is busy)' : ''}`,
  );
}

async function showMistake(demo: Demo): Promise<void> {
  const { source, consul, operator, reports, fleet } = demo;
  const key = `${prefix}checkout/log_level`;
  moveAllClients(demo);
  await operator.run(['migrate', 'pause', '-reason', 'maintenance']);
  // The copier may still take a change that comes right after the pause.
  let round = 0;
  await until(async () => {
    await show(consul, ['kv', 'put', `-http-addr=${source.url}`, key, `trace-${(round += 1)}`]);
    await readKey(fleet.gateways.us.url, key);
    await new Promise((resolve) => setTimeout(resolve, 2000));
    return ((await reports.peek()).totals.open ?? 0) > 0;
  }, settleMsMax);
  say('A difference is lasting once it has outlived re-checks after 1, 5 and 30 s.');
  const found = await until(async () => {
    await new Promise((resolve) => setTimeout(resolve, 1000));
    return (await reports.peek()).totals.persistent > 0;
  }, settleMsMax);
  check(found !== undefined, 'The gateways found a lasting difference.');
}

async function fixMistake({ operator, reports }: Demo): Promise<void> {
  await operator.run(['migrate', 'resume']);
  const ended = await until(async () => {
    await new Promise((resolve) => setTimeout(resolve, 1000));
    return ((await reports.peek()).differences ?? []).every(({ state }) => state !== 'ongoing');
  }, settleMsMax);
  check(
    ended !== undefined,
    'Both sides are equal again. The report still stops local-reads, until an operator says why:',
  );
  // The gateways take some seconds to tell that the change bypassed them. It belongs to the old window.
  await new Promise((resolve) => setTimeout(resolve, 4000));
  await operator.run(['migrate', 'report', prefix, '-restart', '-reason', 'copying was resumed']);
}

async function showFault(demo: Demo): Promise<void> {
  const { fleet, clients } = demo;
  const copier = await demo.operator.copier();
  const lost = regions.find((region) => gatewayName(region) === copier && region !== operatorRegion) ?? 'eu';
  const failedBefore = clients.counts.failed;
  sayCommand(`kill -9 …   # ${gatewayName(lost)}`);
  await fleet.gateways[lost].kill();
  const goOn = await clients.work(keysWritten, settleMsMax);
  check(
    goOn,
    `Clients go on at the other gateways: ${clients.counts.failed - failedBefore} requests failed, ${keysWritten} others did not`,
  );
  await fleet.gateways[lost].restart();
  say(`${gatewayName(lost)} is started again with the data that it had.`);
  await demo.operator.untilGreen('local-reads');
  await demo.operator.run(['migrate', 'status']);
}

async function showOwnWrite(demo: Demo): Promise<void> {
  const { fleet, clients } = demo;
  await clients.work(keysWritten, settleMsMax);
  const key = `${prefix}demo/own-write`;
  const put = await writeKey(fleet.gateways.ap.url, key, 'mine');
  const own = await readKey(fleet.gateways.ap.url, key);
  check(
    put.text === 'true' && own === 'mine',
    `PUT, then GET at gateway-ap: ${own} (you read what you wrote)`,
  );
}

/** Somebody without a token gets from a gateway what Consul gives: nothing. */
async function showStranger({ source, fleet }: Demo, when: string): Promise<void> {
  const key = `${prefix}payments/owner`;
  const sides = [source.url, fleet.gateways.us.url];
  const answers = await Promise.all(
    sides.flatMap((url) => [
      ask('GET', `${url}/v1/kv/${key}?raw`, undefined, ''),
      ask('PUT', `${url}/v1/kv/${key}`, 'a stranger', ''),
    ]),
  );
  const [get, put, getHere, putHere] = answers.map(({ status }) => status);
  check(
    answers.every(({ status }) => status === 403),
    `A stranger without a token, ${when}: GET ${get}, PUT ${put} at Consul; GET ${getHere}, PUT ${putHere} at gateway-us`,
  );
}

function moveAllClients({ fleet, clients }: Demo): void {
  const urls = regions.map((region) => fleet.gateways[region].url);
  for (const [i, client] of clients.clients.entries()) {
    client.urls = [...urls.slice(i % 3), ...urls.slice(0, i % 3)];
  }
  say('The last two clients send their requests to gateways: after the cutover nobody may write at Consul.');
}

async function cutOver(demo: Demo): Promise<void> {
  const { fleet, clients, source } = demo;
  say(
    `By default a cutover needs a day of evidence. The demo accepts ${evidence}, which the gateways gather actively:`,
  );
  await demo.operator.untilGreen('cutover', evidence);
  await demo.operator.step('cutover', [`-evidence=${evidence}`]);
  await clients.work(keysWritten, settleMsMax);
  const key = `${prefix}demo/after-cutover`;
  const put = await writeKey(fleet.gateways.us.url, key, 'decided here');
  const back = await until(async () => (await readKey(source.url, key)) === 'decided here', settleMsMax);
  check(
    put.text === 'true' && back !== undefined,
    `PUT at gateway-us: ${put.text} after ${ms(put.ms)}; copied back to Consul ${ms(back ?? Number.NaN)} later`,
  );
}

async function showCutOff(demo: Demo): Promise<void> {
  const { gateways, links } = demo.fleet;
  if (links === undefined) {
    say('This system has no loopback addresses to spare for links that can be cut.');
    return;
  }
  for (const other of ['eu', 'us'] as const) links.cut('ap', other);
  const key = `${prefix}payments/owner`;
  const reads = await Promise.all(regions.map((region) => readKey(gateways[region].url, key)));
  check(
    reads.every((value) => value !== undefined),
    `Reads go on at all three: ${reads.filter((value) => value !== undefined).length} of 3 answered`,
  );
  const [there, refused] = await Promise.all([
    writeKey(gateways.us.url, `${prefix}demo/while-cut`, 'us'),
    writeKey(gateways.ap.url, `${prefix}demo/from-ap`, 'ap'),
  ]);
  check(there.text === 'true', `PUT at gateway-us, whose owner gateway-eu is in reach: ${there.text}`);
  check(
    refused.status === 500 && refused.text.startsWith('No cluster leader'),
    `PUT at gateway-ap: ${refused.status} after ${ms(refused.ms)}\n    ${refused.text}`,
  );
  for (const other of ['eu', 'us'] as const) links.heal('ap', other);
  const back = await until(
    async () => (await readKey(gateways.ap.url, `${prefix}demo/while-cut`)) === 'us',
    settleMsMax,
  );
  check(
    back !== undefined,
    `The region is back: gateway-ap has what was written meanwhile, ${ms(back ?? Number.NaN)} later`,
  );
  await show(grapevine, ['why', `${prefix}demo/while-cut`, `-http-addr=${gateways.ap.url}`]);
}

async function count(demo: Demo): Promise<void> {
  const { source, fleet, clients, watcher } = demo;
  await clients.stop();
  const places = [
    { name: 'Consul', url: source.url },
    ...regions.map((region) => ({ name: gatewayName(region), url: fleet.gateways[region].url })),
  ];
  let lost: readonly string[] = [];
  await until(async () => {
    lost = (
      await Promise.all(
        places.map(async ({ name, url }) => (await clients.missingAt(url)).map((text) => `${name}: ${text}`)),
      )
    ).flat();
    return lost.length === 0;
  }, settleMsMax);
  check(
    lost.length === 0,
    `${clients.summary}.\n${
      lost.length === 0
        ? `Nothing is lost: all ${clients.size} keys are, at Consul and at each gateway, as they were acknowledged last.`
        : `${lost.length} LOST:\n  ${lost.slice(0, 10).join('\n  ')}`
    }`,
  );
  check(
    clients.counts.staleOwnReads === 0,
    `Reads that did not show the client's own write: ${clients.counts.staleOwnReads}`,
  );
  check(
    watcher.indexFalls === 0,
    `The client that blocked on one key from the first phase to the last woke ${watcher.wakes} times; its index fell ${watcher.indexFalls} times.`,
  );
}
