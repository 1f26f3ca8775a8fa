import type { AnyPlace, Observations, Place } from './observations.ts';

const policy = { Name: 'revocations', Rules: 'key_prefix "revoked/secret" { policy = "read" }' };

/** An operator who creates a token and deletes it. Each change must hold for the next default read at every place. */
export class Revocations {
  readonly #seen: Observations;
  readonly #places: () => readonly Place[];
  readonly #asOperator: string;

  private constructor(seen: Observations, places: () => readonly Place[], managementToken: string) {
    [this.#seen, this.#places, this.#asOperator] = [seen, places, `?token=${managementToken}`];
  }

  /** Creates the tokens' policy at `home`. */
  static async start(
    seen: Observations,
    places: () => readonly Place[],
    home: Place,
    managementToken: string,
  ): Promise<Revocations> {
    const revocations = new Revocations(seen, places, managementToken);
    await home.client.json(`/v1/acl/policy${revocations.#asOperator}`, policy);
    return revocations;
  }

  /** Returns whether all requests got a response. */
  async round(creator: AnyPlace, revoker: AnyPlace): Promise<boolean> {
    const seen = this.#seen;
    const body = JSON.stringify({ Policies: [{ Name: policy.Name }] });
    const created = await seen.ask(creator, 'PUT', `acl/token${this.#asOperator}`, body);
    if (created === undefined) return false;
    const { AccessorID, SecretID } = JSON.parse(created.text) as Record<'AccessorID' | 'SecretID', string>;
    // These reads also put the token into every cache.
    const wasServed = await this.#readEverywhere(SecretID, 404, `the creation of the token ${AccessorID}`);
    if ((await seen.ask(revoker, 'DELETE', `acl/token/${AccessorID}${this.#asOperator}`)) === undefined)
      return false;
    const deletion = `the deletion of the token ${AccessorID} through ${revoker.name}`;
    return (await this.#readEverywhere(SecretID, 403, deletion)) && wasServed;
  }

  /** The key does not exist, so a token that may read it gets 404. */
  async #readEverywhere(secret: string, status: 403 | 404, change: string): Promise<boolean> {
    const read = async (place: Place): Promise<boolean> => {
      const response = await this.#seen.ask(
        place,
        'GET',
        `kv/revoked/secret?token=${secret}`,
        undefined,
        [403],
      );
      if (response !== undefined && response.status !== status) this.#seen.missed(place, change);
      return response !== undefined;
    };
    return (await Promise.all(this.#places().map(read))).every(Boolean);
  }
}
