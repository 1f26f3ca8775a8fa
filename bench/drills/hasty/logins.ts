import { exportSPKI, generateKeyPair, SignJWT } from 'jose';
import { someAtOnce } from '../../../migration/ports/some-at-once.ts';
import type { FleetClient } from '../../../test/support/fleet-client.ts';
import type { Observations, Place } from '../clients/observations.ts';
import { setTimeout as sleep } from 'node:timers/promises';

/** Workloads that log in all the time. Most are short jobs, about five a second, which read once and log out a second later. */
export class Logins {
  readonly #valid = new Set<string>();
  readonly #revoked = new Set<string>();

  /** `consul`: a client with the management token. */
  async start(
    seen: Observations,
    consul: FleetClient,
    places: readonly Place[],
    clientOf: (place: Place, token: string) => FleetClient,
  ): Promise<void> {
    const { publicKey, privateKey } = await generateKeyPair('RS256');
    await consul.json('/v1/acl/auth-method', {
      Name: 'workloads',
      Type: 'jwt',
      Config: { JWTValidationPubKeys: [await exportSPKI(publicKey)] },
    });
    await consul.json('/v1/acl/binding-rule', {
      AuthMethod: 'workloads',
      BindType: 'service',
      BindName: 'batch',
    });
    const BearerToken = await new SignJWT({})
      .setProtectedHeader({ alg: 'RS256' })
      .setIssuedAt()
      .setExpirationTime('1d')
      .sign(privateKey);
    for (const place of places) {
      let count = 0;
      const job = async (): Promise<void> => {
        const login = await seen.ask(
          place,
          'POST',
          'acl/login',
          JSON.stringify({ AuthMethod: 'workloads', BearerToken }),
        );
        if (login?.status !== 200) return;
        const { SecretID } = JSON.parse(login.text) as { SecretID: string };
        if (count++ % 5 === 0) return void this.#valid.add(SecretID);
        const client = clientOf(place, SecretID);
        await seen.ask({ ...place, client }, 'GET', 'catalog/services');
        await sleep(1000);
        // Without a response the token may be in either state.
        if ((await seen.ask({ ...place, client }, 'POST', 'acl/logout'))?.status === 200)
          this.#revoked.add(SecretID);
        client.close();
      };
      seen.repeat(333, () => seen.track(job()));
    }
  }

  get summary(): string {
    return `${this.#valid.size} tokens in use, ${this.#revoked.size} logged out`;
  }

  async audit(gateway: FleetClient): Promise<readonly string[]> {
    const wrong: string[] = [];
    const check = async (secret: string): Promise<void> => {
      const { status } = await gateway.get(`/v1/acl/token/self?token=${secret}`);
      if (status !== (this.#valid.has(secret) ? 200 : 403))
        wrong.push(`a token that was ${this.#valid.has(secret) ? 'in use' : 'logged out'} gets ${status}`);
    };
    // An unknown token waits up to 100 ms for a comparison of ACLs, which concurrent requests share.
    await someAtOnce([...this.#valid, ...this.#revoked], check, 50);
    return wrong;
  }
}
