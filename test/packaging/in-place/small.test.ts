import { describeDrill } from './drill.ts';

describeDrill('small');
