import { afterAll, expect, test } from '@jest/globals';
import { spansIn } from '../../bench/drills/cut/journal-spans.ts';
import { describeAsRoot, describeWithTool } from '../support/tools.ts';
import { SystemdHost } from './systemd-host.ts';

const program = `
now() { date --utc +%FT%T.%3NZ; }
echo "$(now) the restart begins"
date +%s%3N >/srv/during
sleep 0.1
echo "$(now) the restart ends"
sleep 0.1
date +%s%3N >/srv/after
`;

describeAsRoot('the span of a restart', () =>
  describeWithTool('systemd-nspawn', 'in a journal that reads its lines late', () => {
    let system: SystemdHost;
    afterAll(() => system.close());

    test('includes a moment of that restart, and no moment after it', async () => {
      system = new SystemdHost();
      system.write('srv/program', program);
      await system.boot();
      await system.run(`
        journald=$(systemctl show --value -p MainPID systemd-journald)
        mkfifo /srv/lines
        systemd-cat </srv/lines &
        exec 3>/srv/lines
        kill -STOP $journald
        sh /srv/program >&3
        kill -CONT $journald
        until journalctl | grep -q 'the restart ends'; do sleep 0.1; done`);
      const moments = (await system.run('cat /srv/during /srv/after')).trim().split('\n').map(Number);
      const spans = await spansIn({ system }, 'the restart begins', 'the restart ends');
      const isInside = (ms: number): boolean => spans.some(({ fromMs, toMs }) => fromMs <= ms && ms <= toMs);
      expect(moments.map(isInside)).toEqual([true, false]);
    }, 120_000);
  }),
);
