// As in Consul, the settings of the agent that a client asks decide its response. A light agent names them in each request.

export const settingsHeader = 'x-grapevine-settings';

export interface HostSettings {
  readonly translateWanAddrs: boolean;
  readonly kvValueBytesMax: number;
  readonly txnBytesMax: number;
  /** 0: not set. */
  readonly discoveryStaleMsMax: number;
}

/** A host can raise a gateway's limits up to this size. */
export const hostBytesMax = 8 * 1024 * 1024;

/**
 * `attachment`: the id of the host's attachment, or ''. The host's settings override the gateway's own restrictions only with such
 * an id.
 */
export function settingsText(
  { translateWanAddrs, kvValueBytesMax, txnBytesMax, discoveryStaleMsMax }: HostSettings,
  attachment: string,
): string {
  const stale = discoveryStaleMsMax > 0 ? `;${Math.ceil(discoveryStaleMsMax)}` : '';
  return `${Number(translateWanAddrs)} ${kvValueBytesMax} ${txnBytesMax};${attachment}${stale}`;
}

/** Reads the first and the third of the parts between semicolons. */
export function parseSettings(text: string, stale: string): HostSettings | undefined {
  const [, translates, value, txn] = /^([01]) (\d{1,15}) (\d{1,15})$/.exec(text) ?? [];
  if (translates === undefined) return undefined;
  return {
    translateWanAddrs: translates === '1',
    kvValueBytesMax: Number(value),
    txnBytesMax: Number(txn),
    discoveryStaleMsMax: /^\d{1,15}$/.test(stale) ? Number(stale) : 0,
  };
}
