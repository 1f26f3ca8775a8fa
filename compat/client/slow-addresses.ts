import { setDefaultAutoSelectFamilyAttemptTimeout } from 'node:net';

/** Node gives each address of a name but the last this long, and then never comes back to it. Its 250 ms are too few between regions. */
const addressMsMax = 2500;

/** For all connections that this process opens by a name. */
export function allowSlowAddresses(): void {
  setDefaultAutoSelectFamilyAttemptTimeout(addressMsMax);
}
