import { setTimeout as delay } from 'node:timers/promises';
import { Rng } from '../../sim/lib/rng.ts';
import { until } from '../../support/until.ts';
import { observeChildren } from './children.ts';
import type { ServerSite } from './server-site.ts';
import { put, send, tokens, type Site } from './site.ts';
import { read } from './view.ts';

/** It is done at both sites. What it returns must be equal at once; everything else may take a moment. */
export type Action<S extends Site = Site> = readonly [name: string, run: (site: S) => Promise<unknown>];

/** For how long a handler that should not run is given the chance. */
const quietMs = 600;

const instances = (site: Site): Promise<object> =>
  read(site.url, ['/v1/health/service/job', '/v1/health/service/job?consistent']);

/** `n`: a number that no other action has. */
type Draw = (rng: Rng, n: number) => Action;

const register: Draw = (rng, Port) => {
  const [verb, keeps] = [rng.pick(['pass', 'warn', 'fail']), rng.chance(0.6)];
  return [
    `register a job, ${verb} its check${keeps ? '' : ', deregister it'}`,
    async (site) => {
      await put(`${site.url}/v1/agent/service/register`, { Name: 'job', Port, Check: { TTL: '1h' } });
      const seen = [await instances(site)];
      await put(`${site.url}/v1/agent/check/${verb}/service:job`);
      seen.push(await instances(site));
      if (!keeps) await put(`${site.url}/v1/agent/service/deregister/job`);
      return [...seen, await instances(site)];
    },
  ];
};

const fire: Draw = (rng, n) => {
  const where = rng.pick(['url', 'balancer'] as const);
  const filters = rng.shuffled([
    '',
    'service=web',
    'service=job',
    'node=consul',
    'node=web-1',
    'service=web&tag=green',
  ]);
  return [
    `fire events at the ${where}`,
    async (site) => {
      // Consul's gossip keeps no order, so an event that must arrive is awaited.
      const hasJob = (await send('GET', `${site.url}/v1/agent/service/job`))[0] === 200;
      for (const filter of filters) {
        const { ID } = (await put(`${site[where]}/v1/event/fire/deploy?${filter}`, n)) as { ID: string };
        if (!site.isMigrated && !/consul|green/.test(filter) && (hasJob || filter !== 'service=job'))
          await until(() => JSON.stringify(site.runs.get('event')).includes(ID));
      }
    },
  ];
};

const fireAtConsul: Draw = (_, n) => [
  'fire an event directly at Consul',
  (site) => put(`${site.consulUrl}/v1/event/fire/deploy`, n),
];

/** Only the host sees these, so only its agent can tell their `LTime`. */
const fireAtHost: Draw = (_, n) => [
  'fire events for the host alone',
  async (site) => {
    for (let round = 0; round < 5; round += 1) {
      const { ID } = (await put(`${site.url}/v1/event/fire/deploy?node=web-1`, n)) as { ID: string };
      await until(() => JSON.stringify(site.runs.get('event')).includes(ID));
    }
  },
];

const runScripts: Draw = (_, n) => ['run a handler and script checks', (site) => observeChildren(site, n)];

const write: Draw = (_, n) => ['write a key', (site) => put(`${site.url}/v1/kv/app/release`, n)];

const rewrite: Draw = (_, n) => [
  'change a key and change it back, in one transaction',
  async (site) => {
    // A rollback may still copy the earlier value again, which would fall together with the transaction.
    await put(`${site.url}/v1/kv/app/release`, n);
    await until(() => JSON.stringify(site.runs.get('key')?.at(-1)).includes(btoa(String(n))));
    const values = [btoa('other'), btoa(String(n))];
    await put(
      `${site.url}/v1/txn`,
      values.map((Value) => ({ KV: { Verb: 'set', Key: 'app/release', Value } })),
    );
  },
];

const lock: Draw = () => [
  'take the lock, unless it is held',
  async (site) => {
    if (((await send('GET', `${site.url}/v1/session/node/web-1`))[1] as unknown[]).length > 0) return 'held';
    const { ID } = (await put(`${site.url}/v1/session/create`, { LockDelay: '1ms' })) as { ID: string };
    return put(`${site.url}/v1/kv/app/lock?acquire=${ID}`);
  },
];

async function setHealth(site: Site, status: 200 | 429 | 500): Promise<void> {
  site.setHealth(status);
  await until(async () =>
    (await send('GET', `${site.url}/v1/agent/checks`).then(JSON.stringify)).includes(`/health: ${status}`),
  );
}

const probe: Draw = (rng) => {
  const status = rng.pick([200, 429, 500] as const);
  return [`let the application respond ${status}`, (site) => setHealth(site, status)];
};

const maintain: Draw = (rng) => {
  const path = `${rng.pick(['maintenance', 'service/maintenance/web'])}?enable=${rng.chance(0.6)}`;
  return [
    path,
    (site) =>
      put(`${site.url}/v1/agent/${path}`).then(() => read(site.url, ['/v1/health/service/web?passing'])),
  ];
};

const setToken: Draw = (rng) => {
  const name = rng.pick(['narrow', 'narrow', 'root'] as const);
  return [
    `set the default token ${name}`,
    (site) =>
      put(`${site.url}/v1/agent/token/default`, { Token: tokens[name] }).then(() =>
        read(site.url, ['/v1/kv/secret']),
      ),
  ];
};

const reload: Draw = (_, n) => [
  'reload with another service',
  (site) => {
    site.configure({ services: [{ name: 'extra', port: n }] });
    return put(`${site.url}/v1/agent/reload`);
  },
];

/** Neither agent leaves. */
async function restartAgent(site: Site): Promise<void> {
  await site.stopAgent(site.isMigrated ? 'SIGALRM' : 'SIGINT');
  await site.startAgent();
}

const restart: Draw = () => ['restart the agent', restartAgent];

const reboot: Draw = () => [
  'reboot, with an application that starts late',
  async (site) => {
    await setHealth(site, 200);
    await site.stopAgent('SIGTERM');
    site.setHealth('starting');
    await site.startAgent();
    const early = await read(site.url, ['/v1/agent/checks', '/v1/health/service/web?passing']);
    await setHealth(site, 200);
    return early;
  },
];

const move: Draw = () => [
  'restart with another address',
  async (site) => {
    site.configure({ bind_addr: '127.0.0.2' });
    // These are the signals of `systemctl restart`.
    await site.stopAgent(site.isMigrated ? 'SIGALRM' : 'SIGTERM');
    await site.startAgent();
  },
];

const swap: Draw = () => ['swap', (site) => (site.isMigrated ? site.swap() : restartAgent(site))];

const step =
  (phase: string): Draw =>
  () => [
    `step to ${phase}`,
    async (site) => {
      await delay(quietMs);
      const before = new Map([...site.runs].map(([type, { length }]) => [type, length]));
      if (site.isMigrated) await site.step(phase);
      await delay(quietMs);
      return [...site.runs]
        .filter(([type, { length }]) => length !== before.get(type))
        .map(([type, runs]) => ({ handlerHasRun: type, lastTwo: runs.slice(-2) }));
    },
  ];

/** A migration with a rollback. The seed decides what else happens in each phase, and in which order. */
export function scriptOf(seed: number): readonly Action[] {
  const rng = new Rng(String(seed));
  const visits = [
    'shadow',
    'local-reads',
    'cutover',
    'local-reads',
    'shadow',
    'local-reads',
    'cutover',
    'final',
  ].map((phase, at) => ({
    phase,
    draws: at % 2 === 0 ? [register, fire, write, lock] : [register],
  }));
  for (const draw of [
    restart,
    reboot,
    move,
    reload,
    fire,
    rewrite,
    rewrite,
    probe,
    probe,
    maintain,
    maintain,
    setToken,
    setToken,
  ])
    rng.pick(visits).draws.push(draw);
  rng.pick(visits.slice(0, -1)).draws.push(fireAtConsul);
  const early = [step('mirror'), step('dual')].toSpliced(
    rng.pick([1, 2]),
    0,
    fireAtHost,
    swap,
    fireAtHost,
    runScripts,
    register,
  );
  return [
    fireAtConsul,
    register,
    lock,
    ...early,
    ...visits.flatMap(({ phase, draws }) => [step(phase), ...rng.shuffled(draws)]),
  ].map((draw, n) => draw(rng, n + 1));
}

/** The same for a server that is migrated in place, until its Consul is off. */
export function serverScriptOf(seed: number): readonly Action<ServerSite>[] {
  const rng = new Rng(String(seed));
  let count = 0;
  const drawn = (...draws: readonly Draw[]): Action[] => draws.map((draw) => draw(rng, (count += 1)));
  const usual = (): Action[] => drawn(...rng.shuffled([register, fire, fireAtHost, write]));
  const phases = ['mirror', 'dual', 'shadow', 'local-reads', 'cutover', 'local-reads', 'cutover'];
  return [
    ...drawn(fireAtHost, write),
    ['swap', (site) => site.swap()],
    ...phases.flatMap((phase, at) => [
      ...drawn(step(phase)),
      ...(at % 2 === 0 ? usual() : drawn(fireAtConsul)),
    ]),
    ['finish', (site) => site.finish().then(() => delay(quietMs))],
    ...usual(),
    ['turn Consul off', (site) => site.turnConsulOff().then(() => delay(quietMs))],
    ...usual(),
    ...drawn(runScripts),
    ['restart the server', (site) => site.restartServer()],
    ...drawn(fireAtHost),
  ];
}
