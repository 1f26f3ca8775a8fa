import { request } from 'node:http';
import { errorText } from '../../src/kernel/error-text.ts';
import { TailBuffer } from './bounded-output.ts';
import { startDeadline } from './deadline.ts';
import type { CheckDefinition } from './definition.ts';
import type { Probe, ProbeResult } from './probe.ts';

const timeoutMsDefault = 30_000;

interface Answer {
  readonly status: number;
  readonly body: TailBuffer;
}

/**
 * Runs `args` inside a container through the API of the Docker at `DOCKER_HOST`. The exit code counts as that of a script
 * outside. Three requests do it, for which the packages of Docker's clients bring much, SSH included.
 */
export function dockerProbe(definition: CheckDefinition, outputBytesMax: number): Probe {
  const { dockerContainerId: container, args, timeoutNs } = definition;
  return async (outer) => {
    const deadline = startDeadline(outer, timeoutNs > 0 ? timeoutNs / 1e6 : timeoutMsDefault);
    const call = (method: string, path: string, body?: object): Promise<Answer> =>
      askDocker(method, path, body, outputBytesMax, deadline.signal);
    try {
      const made = await call('POST', `/containers/${encodeURIComponent(container)}/exec`, {
        AttachStdout: true,
        AttachStderr: true,
        Cmd: args,
      });
      if (made.status === 404) return critical(`create exec failed for unknown container ${container}`);
      if (made.status === 409) {
        return critical(`create exec failed since container ${container} is paused or stopped`);
      }
      if (made.status !== 201) return critical(failure('create exec', container, made));
      const { Id: id } = JSON.parse(made.body.text()) as { readonly Id: string };
      const started = await call('POST', `/exec/${id}/start`, { Detach: false, Tty: true });
      if (started.status !== 200) return critical(failure('start exec', container, started));
      const ended = await call('GET', `/exec/${id}/json`);
      if (ended.status !== 200) return critical(failure('inspect exec', container, ended));
      const { ExitCode: code } = JSON.parse(ended.body.text()) as { readonly ExitCode: number };
      return {
        status: code === 0 ? 'passing' : code === 1 ? 'warning' : 'critical',
        output: started.body.textWithNote(),
      };
    } catch (error) {
      const why = errorText(error);
      return critical(
        `create exec failed for container ${container}: ${deadline.timedOut() ? 'timed out' : why}`,
      );
    } finally {
      deadline.dispose();
    }
  };
}

function failure(what: string, container: string, { status, body }: Answer): string {
  return `${what} failed for container ${container} with status ${status}: ${body.text()}`;
}

function critical(output: string): ProbeResult {
  return { status: 'critical', output };
}

function askDocker(
  method: string,
  path: string,
  body: object | undefined,
  outputBytesMax: number,
  signal: AbortSignal,
): Promise<Answer> {
  return new Promise((resolve, reject) => {
    const asked = request({
      ...hostPortOf(process.env['DOCKER_HOST'] || 'unix:///var/run/docker.sock'),
      method,
      path,
      signal,
      headers: { host: 'docker', ...(body === undefined ? {} : { 'content-type': 'application/json' }) },
    });
    asked.on('error', reject);
    asked.on('response', (response) => {
      // The responses with ids and codes are short; only the output of a command may be cut.
      const kept = new TailBuffer(Math.max(outputBytesMax, path.endsWith('/start') ? 0 : 64 * 1024));
      response.on('data', (chunk: Buffer) => kept.push(chunk));
      // Docker may reset the connection after all was said.
      response.on('error', () => undefined);
      response.once('close', () => resolve({ status: response.statusCode ?? 0, body: kept }));
    });
    asked.end(body === undefined ? undefined : JSON.stringify(body));
  });
}

function hostPortOf(
  host: string,
): { readonly socketPath: string } | { readonly host: string; readonly port: number } {
  const [, kind, rest = ''] = /^(unix|npipe|tcp|http):\/\/(.*)$/.exec(host) ?? [];
  if (kind === undefined) throw new Error(`unable to parse docker host \`${host}\``);
  if (kind === 'unix' || kind === 'npipe') return { socketPath: rest };
  const { hostname, port } = new URL(`http://${rest}`);
  return { host: hostname, port: Number(port) || 2375 };
}
