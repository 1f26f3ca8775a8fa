import { join } from 'node:path';
import { shellWord } from '../../compat/text/format.ts';
import { consulVariable, serverFileVariable } from '../swap/container.ts';
import type { PrintedStep } from './printed-steps.ts';
import type { Basis } from './way.ts';

// What every site in containers gets: one image with Grapevine and the site's own Consul, and one file for its servers.

/** Where HashiCorp's chart mounts a Secret of the name `grapevine`. */
export const mountedFile = '/consul/userconfig/grapevine/grapevine-agent.hcl';
/** The user and group of HashiCorp's image. */
const consulUser = '100:1000';
const consulProgram = '/usr/local/libexec/consul';

export interface ContainerBasis extends Basis {
  readonly grapevineImage: string;
  /** The words by which a command reaches Consul, and later the gateways. */
  readonly flags: readonly string[];
  /** The lines of the gateway's file. `peers`: its `retry_join`, which adds to Consul's. */
  readonly serverFile: (peers: readonly string[]) => readonly string[];
}

export interface ContainerWay {
  readonly files: readonly {
    readonly path: string;
    readonly lines: readonly string[];
    readonly mode?: number;
  }[];
  readonly steps: readonly Pick<PrintedStep, 'text' | 'commands'>[];
  /** Sentences without their full stop. */
  readonly warnings: readonly string[];
}

/** It has only the Dockerfile, so that no secret reaches a build. */
export const imageDirectory = ({ directory }: Basis): string => join(directory, 'image');

export function dockerfile(basis: ContainerBasis, consulImage: string): ContainerWay['files'][number] {
  const lines = [
    '# Grapevine with the Consul of this site. It adds no secret to the first image. To upgrade Grapevine, change the second FROM.',
    `FROM ${consulImage} AS consul`,
    `FROM ${basis.grapevineImage}`,
    `COPY --from=consul /bin/consul ${consulProgram}`,
    `COPY --from=consul --chown=${consulUser} /consul/config /consul/config`,
    'USER root',
    "# Only `consul agent` starts Grapevine. Every other command of `consul` stays Consul's own.",
    `RUN rm /bin/consul && printf '#!/bin/sh\\n[ "$1" != agent ] || exec grapevine "$@"\\nexec ${consulProgram} "$@"\\n' > /bin/consul \\`,
    `  && chmod +x /bin/consul && chown -R ${consulUser} /consul`,
    `USER ${consulUser}`,
    `ENV ${consulVariable}=${consulProgram} ${serverFileVariable}=${mountedFile}`,
    "# Without this line, Compose would not give a new container the old one's anonymous volume.",
    'VOLUME /consul/data',
    'HEALTHCHECK NONE',
    'CMD ["agent"]',
  ];
  return { path: join(imageDirectory(basis), 'Dockerfile'), lines };
}

/** Every user may read it, because the container's user is none of this machine. Its directory keeps them out. */
export function mountableFile(
  basis: ContainerBasis,
  peers: readonly string[],
): ContainerWay['files'][number] {
  return {
    path: join(basis.directory, 'secret/grapevine-agent.hcl'),
    lines: basis.serverFile(peers),
    mode: 0o644,
  };
}

export const isStockImage = (image: string): boolean => /(^|\/)consul([:@]|$)/.test(image);

export function imageWarnings(image: string): readonly string[] {
  return isStockImage(image)
    ? []
    : [
        `${image} does not look like HashiCorp's image. The new image takes only /bin/consul and /consul/config from it: ` +
          'add its other files, variables and command to the Dockerfile',
      ];
}

export function buildStep(basis: ContainerBasis, flags: string, text = ''): ContainerWay['steps'][number] {
  const { grapevineImage } = basis;
  const ofClone = grapevineImage.includes('/')
    ? ''
    : ` It starts from ${grapevineImage}, which "docker build -t ${grapevineImage} ." makes in a clone of Grapevine.`;
  return {
    text: `Build the image.${ofClone}${text}`,
    commands: [`docker build ${flags} ${shellWord(imageDirectory(basis))}`],
  };
}

export function cutOverStep(flags: readonly string[]): ContainerWay['steps'][number] {
  return {
    text:
      'Copy the data, compare both sides for 30 minutes, and cut over. It asks first. To go back to Consul, run it with -to shadow, ' +
      'and then return to the old image: the client agents first, and then one server at a time.',
    commands: [['grapevine migrate run -to cutover -evidence 30m', ...flags].join(' ')],
  };
}

export const finishText = 'When you no longer need a rollback, finish. Each container then ends its Consul.';
