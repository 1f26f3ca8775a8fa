import { describeDrill } from './drill.ts';

describeDrill('dedicated');
