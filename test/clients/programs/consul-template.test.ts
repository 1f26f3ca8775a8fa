import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { FleetProcess } from '../../support/fleet-process.ts';
import { bodyOf, httpClient, untilAnswered, type KvEntry } from '../support/http.ts';
import { RunningCommand } from '../support/running-command.ts';
import { build, buildMsMax, describeBuiltBy, programs } from './build.ts';
import { recipe } from './recipe.ts';

describeBuiltBy('go', 'consul-template with -dedup', (directory) => {
  let fleet: FleetProcess;
  const started: RunningCommand[] = [];

  beforeAll(async () => {
    await build(join(programs, 'go'), 'go', 'build', '-o', directory, 'github.com/hashicorp/consul-template');
    fleet = await FleetProcess.start({ regions: ['eu', 'us'] });
  }, buildMsMax);

  afterAll(async () => {
    await Promise.all(started.map((command) => command.end()));
    await fleet.close();
  });

  test('renders every change at two gateways, and the follower takes over from the leader', async () => {
    const [owner, other] = fleet.gateways;
    if (owner === undefined || other === undefined) throw new Error('the fleet has two gateways');
    const http = httpClient(owner);
    const template = join(directory, 'web.ctmpl');
    writeFileSync(template, `${recipe('consul-template')}round {{ keyOrDefault "round" "none" }};`);
    const start = async (url: string): Promise<RunningCommand> => {
      const args = ['-dedup', '-dry', `-consul-addr=${url}`, `-template=${template}:${directory}/web.conf`];
      const command = new RunningCommand(join(directory, 'consul-template'), args, {});
      started.push(command);
      await command.untilPrinted('round none;');
      return command;
    };
    const holder = async (before?: string): Promise<string | undefined> => {
      const of = (entries: unknown) => (entries as KvEntry[]).find((entry) => entry.Session)?.Session;
      const path = '/v1/kv/consul-template/dedup/?recurse';
      return of(
        bodyOf(await untilAnswered(http, path, (each) => ![undefined, before].includes(of(bodyOf(each))))),
      );
    };
    let round = 0;
    const change = async (times: number, ...commands: readonly RunningCommand[]): Promise<void> => {
      for (let i = 0; i < times; i++) {
        round += 1;
        await http.put('/v1/agent/service/register', { Name: 'web', Port: round });
        await http.put('/v1/kv/round', String(round));
        for (const each of commands) await each.untilPrinted(`server 127.0.0.1:${round}\n\nround ${round};`);
        await setTimeout(1000);
      }
    };

    const leader = await start(other.agent.url);
    const session = await holder();
    const follower = await start(owner.agent.url);
    // For longer than twice the 15 s of its session, which therefore has to be renewed.
    await change(31, leader, follower);
    expect(await holder()).toBe(session);
    leader.signal('SIGINT');
    await leader.exited();
    await change(3, follower);
    expect(await holder(session)).toBeDefined();
  });
});
