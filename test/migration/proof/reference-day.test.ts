import { describeRealConsul } from '../../support/real-consul.ts';
import { testRunbookDay } from './runbook-day.ts';

describeRealConsul('the day of the runbook on the reference fleet, with two regions and zones', () =>
  testRunbookDay({ keepsNodes: true }),
);
