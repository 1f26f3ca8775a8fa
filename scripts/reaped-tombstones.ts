import { outlastTombstones } from '../test/migration/proof/reaped-tombstones.ts';

// `npm run chaos -- reaped-tombstones`: deletes keys while gateways are away, until Consul has reaped the tombstones.

// Waiting for an agent does not keep this process running.
setInterval(() => {}, 60_000);
const problems = await outlastTombstones(console.log);
for (const problem of problems) console.log(problem);
process.exit(problems.length === 0 ? 0 : 1);
