import * as z from 'zod/mini';
import { err, ok, type Result } from '../../../src/kernel/result.ts';
import type { JsonObject } from '../../wire/go-json.ts';
import type { AskJson, LoginMethod } from './identity.ts';
import { MethodConfig } from './method-config.ts';

const fields = { Host: 'text', CACert: 'text', ServiceAccountJWT: 'text' } as const;
const names = Object.keys(fields);

const review = z.object({
  status: z.object({
    authenticated: z.optional(z.boolean()),
    error: z.optional(z.string()),
    user: z.optional(z.object({ username: z.optional(z.string()), uid: z.optional(z.string()) })),
  }),
});
const account = z.object({
  metadata: z.object({ annotations: z.nullish(z.record(z.string(), z.string())) }),
});

/** An annotation of a service account: the name under which it logs in, where that is another one. */
const nameAnnotation = 'consul.hashicorp.com/service-name';

/** The auth method `kubernetes`: the cluster itself says whose token it is. */
export function openKubernetes(given: JsonObject, ask: AskJson): Result<LoginMethod, string> {
  const read = MethodConfig.read(given, fields);
  if (!read.ok) return read;
  const missing = names.find((name) => read.value.text(name) === '');
  if (missing !== undefined) return err(`Config.${missing} is required`);
  const [host = '', ca = '', token = ''] = names.map((name) => read.value.text(name));
  // As with Kubernetes' own client, a host without a scheme is asked over TLS.
  const base = (host.includes('://') ? host : `https://${host}`).replace(/\/+$/, '');
  if (!/^https?:/i.test(base) || !URL.canParse(base)) {
    return err(`Config.Host must be a URL or a host:port pair: ${JSON.stringify(host)}`);
  }
  return ok({
    shape: {
      kind: 'struct',
      fields: {
        serviceaccount: {
          kind: 'struct',
          fields: { namespace: { kind: 'string' }, name: { kind: 'string' }, uid: { kind: 'string' } },
        },
      },
    },
    variables: ['serviceaccount.namespace', 'serviceaccount.name', 'serviceaccount.uid'],
    identify: async (bearer) => {
      const { status } = review.parse(
        await ask(`${base}/apis/authentication.k8s.io/v1/tokenreviews`, {
          ca,
          token,
          body: { apiVersion: 'authentication.k8s.io/v1', kind: 'TokenReview', spec: { token: bearer } },
        }),
      );
      if (status.error) throw new Error(`lookup failed: ${status.error}`);
      if (status.authenticated !== true) throw new Error('lookup failed: service account jwt not valid');
      const [system, kind, namespace = '', own = '', ...more] = (status.user?.username ?? '').split(':');
      if (system !== 'system' || kind !== 'serviceaccount' || own === '' || more.length > 0) {
        throw new Error('lookup failed: the token is of no service account');
      }
      const path = `/api/v1/namespaces/${encodeURIComponent(namespace)}/serviceaccounts/${encodeURIComponent(own)}`;
      const { metadata } = account.parse(await ask(base + path, { ca, token }));
      const name = metadata.annotations?.[nameAnnotation] ?? own;
      const serviceaccount = { namespace, name, uid: status.user?.uid ?? '' };
      const variables = Object.entries(serviceaccount).map(([field, text]) => [
        `serviceaccount.${field}`,
        text,
      ]);
      return {
        variables: Object.fromEntries(variables) as Record<string, string>,
        fields: { serviceaccount },
      };
    },
  });
}
