import { suites } from './areas.ts';
import { compareGatewayWithRecording } from './harness.ts';

compareGatewayWithRecording(suites.accessControl);
