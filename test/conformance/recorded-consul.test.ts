import { suites } from './areas.ts';
import { compareConsulWithRecording } from './harness.ts';

compareConsulWithRecording(...Object.values(suites));
