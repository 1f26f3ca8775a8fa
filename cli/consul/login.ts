import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import type { Command } from 'commander';
import { CommandFailure, Misuse, during } from '../../compat/client/failure.ts';
import { fileProblem } from '../../compat/client/file-problem.ts';
import { boolFlag, pairsFlag, textFlag } from '../../compat/client/flags.ts';
import { addConsulCommand } from './command.ts';

interface LoginFlags {
  readonly bearerTokenFile?: string;
  readonly meta?: Readonly<Record<string, string>>;
  readonly method?: string;
  readonly tokenSinkFile?: string;
  readonly type?: string;
}

/** Accepted so that they can be refused with the reason. */
const awsFlags = () =>
  [
    ...['auto-bearer-token', 'include-entity'].map((name) => boolFlag(`aws-${name}`, '')),
    ...[
      'sts-endpoint',
      'region',
      'server-id-header-value',
      'access-key-id',
      'secret-access-key',
      'session-token',
    ].map((name) => textFlag(`aws-${name}`, 'text', '')),
  ].map((flag) => flag.hideHelp());

export function registerLogin(program: Command): void {
  addConsulCommand<LoginFlags>(program, 'login', {
    summary: 'Get a token for an identity',
    description:
      'Shows an auth method who asks, and puts the token that it gives into a file that only the user may read.',
    asks: 'datacenter',
    flags: [
      textFlag(
        'bearer-token-file',
        'path',
        'The proof of identity, such as a service account token of Kubernetes.',
      ),
      pairsFlag('meta', 'Metadata to keep with the token.'),
      textFlag('method', 'name', 'The auth method.'),
      textFlag('token-sink-file', 'path', 'Where to put the token.'),
      textFlag('type', 'type', 'Type of the auth method; only that of Consul Enterprise needs it.'),
      ...awsFlags(),
    ],
    after:
      'Example:\n  $ grapevine login -method=k8s -bearer-token-file=/var/run/secrets/token -token-sink-file=consul.token',
    run: async ({ flags, operands, api }) => {
      if (operands.length > 0) throw new Misuse('Should have no non-flag arguments.');
      if (Object.keys(flags).some((name) => name.startsWith('aws')) || flags.type === 'oidc') {
        throw new CommandFailure(
          'Grapevine has no auth methods of the types aws-iam and oidc: log in to one of the type jwt or kubernetes with -bearer-token-file',
        );
      }
      for (const name of ['method', 'tokenSinkFile', 'bearerTokenFile'] as const) {
        if ((flags[name] ?? '') === '') {
          throw new Misuse(
            `Missing required '-${name.replaceAll(/[A-Z]/g, (char) => `-${char.toLowerCase()}`)}' flag`,
          );
        }
      }
      const bearer = readText(flags.bearerTokenFile ?? '').trim();
      if (bearer === '') throw new CommandFailure(`No bearer token found in ${flags.bearerTokenFile}`);
      const token = await during(
        'Error logging in',
        api()
          .withToken('')
          .json<{ readonly SecretID: string }>('POST', '/v1/acl/login', {
            body: { AuthMethod: flags.method, BearerToken: bearer, Meta: flags.meta },
          }),
      );
      const sink = flags.tokenSinkFile ?? '';
      try {
        mkdirSync(dirname(sink), { recursive: true, mode: 0o755 });
        // Whoever reads it meanwhile finds a whole token, the old one or the new one.
        writeFileSync(`${sink}.new`, token.SecretID, { mode: 0o600 });
        renameSync(`${sink}.new`, sink);
      } catch (error) {
        throw new CommandFailure(`Error writing token to file sink: ${fileProblem(error, sink)}`);
      }
      return { json: { TokenSinkFile: sink } };
    },
  });
}

function readText(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    throw new CommandFailure(fileProblem(error, path));
  }
}

export function registerLogout(program: Command): void {
  addConsulCommand<object>(program, 'logout', {
    summary: 'Destroy a token that `login` got',
    description:
      'Destroys the token that is sent with the request: that of -token, -token-file or the environment.',
    asks: 'datacenter',
    run: async ({ operands, api }) => {
      if (operands.length > 0) throw new Misuse('Should have no non-flag arguments.');
      await during('Error destroying token', api().done('POST', '/v1/acl/logout'));
      return { json: true };
    },
  });
}
