import { describeRealConsul } from '../../support/real-consul.ts';
import { testRunbookDay } from './runbook-day.ts';

describeRealConsul('the day of the runbook with a switchover, and swaps without -keep-node,', () =>
  testRunbookDay({ keepsNodes: false }),
);
