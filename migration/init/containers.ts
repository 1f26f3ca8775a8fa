import { hostPortOffset } from '../../compat/config/resolve-host-listener.ts';
import { shellWord } from '../../compat/text/format.ts';
import type { Fields } from '../consul/rules/settings-table.ts';
import { gatewayDirectory } from '../swap/container.ts';
import { gossipPortOffset } from '../swap/server/server-files.ts';
import { findRelease, inChart } from './chart.ts';
import { addressesOf, findConsulServices, inCompose } from './compose.ts';
import {
  buildStep,
  cutOverStep,
  dockerfile,
  finishText,
  mountableFile,
  mountedFile,
  type ContainerBasis,
  type ContainerWay,
} from './container-image.ts';
import { onlyServerText } from './printed-steps.ts';

// A migration in place for Consul's servers in containers.

export const devText =
  'Consul runs with -dev in a container, and keeps no data. So there is nothing to migrate: change the image to that of Grapevine, ' +
  'with the command "agent -dev -client=0.0.0.0".';

/** Why these containers cannot be migrated in place. */
export function containerProblem(fields: Fields, isFederated: boolean): string | undefined {
  if (String(fields('DataDir')).startsWith('/bitnami/'))
    return (
      "Consul runs in Bitnami's image, whose entry point and variables Grapevine's image does not take. First run hashicorp/consul of the same " +
      'version on the same volumes, as user 1001, with the files of /opt/bitnami/consul/conf in /consul/config, and with the volume at /consul/data. Then repeat this command'
    );
  return isFederated
    ? 'Consul runs in containers in several datacenters, and only a single datacenter swaps its containers'
    : undefined;
}

/** Looks at what runs the containers, and changes nothing. Returns how to write the way. @throws StartupError */
export async function findPlatform(fields: Fields): Promise<(basis: ContainerBasis) => ContainerWay> {
  const release = await findRelease(fields);
  const services = release === undefined ? await findConsulServices(String(fields('DataDir'))) : [];
  return (basis) => {
    const way =
      release === undefined ? (inCompose(basis, services) ?? byHand(basis)) : inChart(basis, release);
    const ports =
      `the servers' containers must reach each other on port ${Number(fields('SerfPortLAN')) + gossipPortOffset}, by TCP and UDP, and client agents must ` +
      `reach them on TCP port ${Number(fields('ServerPort')) + hostPortOffset}. Across machines, publish and allow these ports as you do Consul's`;
    const ofOne =
      basis.site.servers.length === 1
        ? [`${onlyServerText.replace('With', 'with').slice(0, -1)} at each restart`]
        : [];
    return { ...way, warnings: [...way.warnings, ports, ...ofOne] };
  };
}

/** For `docker run`, Swarm, Nomad, manifests of the site's own, and servers in several Compose projects. */
function byHand(basis: ContainerBasis): ContainerWay {
  const { fields } = basis;
  const file = mountableFile(basis, addressesOf(basis));
  const version = /^[\d.]+/.exec(String(fields('Version')))?.[0] ?? 'VERSION';
  const socket = `${String(fields('DataDir'))}/${gatewayDirectory}/api.sock`;
  return {
    files: [dockerfile(basis, `hashicorp/consul:${version}`), file],
    steps: [
      buildStep(
        basis,
        '-t consul-with-grapevine',
        ' First check that the Dockerfile names the image that Consul runs from. Build one for each such image.',
      ),
      {
        text:
          `Give each server's container that image, and mount ${file.path} at ${mountedFile}. Keep its command and host name, and the volume of ${String(fields('DataDir'))}: without one, it loses its data. ` +
          'Replace one at a time, and wait until its log says "this server is ready". The gateways then take the ports by themselves.',
        commands: [],
      },
      { text: "Give each client agent's container that image, without the file.", commands: [] },
      cutOverStep(basis.flags),
      {
        text: `${finishText} Run this inside a server's container${basis.token === '' ? '' : ', with a management token in CONSUL_HTTP_TOKEN'}.`,
        commands: [`grapevine migrate finish ${shellWord(`-http-addr=unix://${socket}`)}`],
      },
    ],
    warnings: [
      'Consul runs in containers, but neither the Compose project of this directory nor a Helm release has all its servers with one image, so you change the containers by hand. ' +
        'If Consul runs in no container, repeat this command on a server',
    ],
  };
}
