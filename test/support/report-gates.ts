import { reportRows } from '../../migration/report/gate-table.ts';

export const reportGateNames: readonly string[] = reportRows.map(({ name }) => name);
