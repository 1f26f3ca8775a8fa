import { agentAreas, catalogAreas, configuredAreas, kvAreas, withAcls } from './areas.ts';
import { compareWithConsul } from './harness.ts';
import { accessControl } from './scenarios/access-control.ts';
import { accessLimits } from './scenarios/access-limits.ts';

compareWithConsul(
  ...withAcls(accessControl, accessLimits, ...kvAreas, ...catalogAreas, ...agentAreas, ...configuredAreas),
);
