import { textOf, type Matches } from './everywhere.ts';

// Random requests are also compared with Consul 1.8.7, which CI has. This is what has changed in their answers since then. The
// recorded scenarios check each of these against a current Consul.

const addedHeaders =
  /^header (X-Consul-(Default-Acl-Policy|Results-Filtered-By-ACLs|Query-Backend)|Content-Type)$/;
const addedFields =
  /\.(Interval|Timeout|ExposedPort|PeerName|Peer|SamenessGroup|Targets|Mode|ServiceSocketPath|ServiceLocality|Datacenter|NotModified|Backend|ResultsFilteredByACLs|consul-version|read_replica)$/;
const denialDetails = /(?<=Permission denied): (token with AccessorID|anonymous token)[^]*/;
const idWord = /(?<=Unknown (?:service|check)) ID(?= ')/g;

export const isNewerThanConsul18: Matches = ({ at, detail }, consul, gateway) => {
  if (addedHeaders.test(at) && detail.startsWith('absent against')) return true;
  const isError = consul.answer.status >= 400;
  if (isError && at.startsWith('header X-Consul-') && detail.startsWith('absent against')) return true;
  if (addedFields.test(at) && detail.startsWith('no such field against')) return true;
  if (at.endsWith('.Port') && detail === '0 against no such field') return true;
  if (at === 'body $.Index' && detail === '0 against 1') return true;
  if (at.endsWith('Tags') && detail === '[] against null') return true;
  if (at === 'body' && detail.startsWith('"Unknown '))
    return textOf(gateway).replace(' ID ', ' ') === textOf(consul);
  if (at.endsWith('.What')) return detail.startsWith('"Permission denied" against "Permission denied: ');
  return (
    at === 'body' &&
    consul.answer.body.toString() ===
      gateway.answer.body.toString().replace(denialDetails, '').replaceAll(idWord, '')
  );
};
