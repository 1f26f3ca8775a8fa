import { expect, test } from '@jest/globals';
import { evaluateGates } from '../../../../migration/report/gate-table.ts';
import type { Report } from '../../../../migration/report/model.ts';
import { defaultThresholds } from '../../../../migration/report/thresholds.ts';
import type { StepReport } from '../../../../migration/steps/step-coordinator.ts';
import { prefix } from '../../../sim/lib/scene.ts';
import { atSite } from '../../../sim/lib/site.ts';
import { simulatedCases } from './in-simulator.ts';

test.each(simulatedCases)(
  'once the cause is gone, the remedy turns $gates green',
  async ({ gates, step, limits, groupSize, cause, remedy }) => {
    await atSite(async (site) => {
      const judge = async (saved?: Report): Promise<readonly { name: string; state: string }[]> => {
        if (limits === undefined)
          return (await site.order<StepReport>('step', { prefix, phase: 'cutover', dryRun: true, ...step }))
            .gates;
        const report = await site.report();
        const thresholds = { ...defaultThresholds, gate: { ...defaultThresholds.gate, ...limits } };
        return evaluateGates(saved ?? report, thresholds, Date.parse(report.run.finishedAt)).map((gate) => ({
          ...gate,
          name: `report-${gate.name}`,
        }));
      };
      const closed = async (saved?: Report) =>
        (await judge(saved)).filter(({ name, state }) => gates.includes(name) && state !== 'green');

      const { saved } = ((await cause(site)) ?? {}) as { saved?: Report };
      expect((await closed(saved)).map(({ name }) => name).toSorted()).toEqual(gates.toSorted());
      await remedy(site);
      expect(await closed()).toEqual([]);
    }, groupSize);
  },
  300_000,
);
