import type { Fragment } from './config-schema.ts';
import type { ConfigFormat } from './config-sources.ts';

/** Where the configuration comes from, as given on the command line. */
export interface LoadOptions {
  readonly devMode: boolean;
  /** The arguments of `-config-file` and `-config-dir`, in order. */
  readonly paths: readonly string[];
  /** The format of all files. Default: by extension. */
  readonly format?: ConfigFormat | undefined;
  /** Refuse a path whose extension names no format, instead of skipping it with a warning. */
  readonly isStrict?: boolean;
  /** The arguments of `-hcl`, which override everything else. */
  readonly hcl: readonly string[];
  /** The other flags under the configuration keys that they set. */
  readonly flags: Fragment;
  /**
   * On a swapped server, files with a block `grapevine` or `migration` are the gateway's own. `consul` leaves them out. A function
   * gets all other settings, and returns those over which these files are laid.
   */
  readonly swappedServer?: 'consul' | ((ofConsul: Fragment) => Fragment);
}

export const noOptions: LoadOptions = { devMode: false, paths: [], hcl: [], flags: {} };
