import { consulVersion, officialConsul, releaseOptions } from './demo/official-consul.ts';

// The last resort of scripts/real-consul.sh: fetches HashiCorp's release into the cache, and prints the program's path.

const options = releaseOptions(process.env);
console.error(`Fetching Consul ${consulVersion} from ${options.releases}`);
try {
  console.log(await officialConsul({ ...options, warn: console.error }));
} catch (error) {
  console.error(`real-consul: HashiCorp's release: ${(error as Error).message}`);
  process.exitCode = 1;
}
