import { errorText } from '../../src/kernel/error-text.ts';
import { isDiscovery, shownDiscovery } from './arguments.ts';
import { discover } from './discover.ts';

/** Asks clouds and programs for addresses, anew for every attempt. */
export async function discoverAll(entries: readonly string[]): Promise<{
  readonly addresses: readonly string[];
  readonly problems: readonly { readonly problem: string }[];
}> {
  const problems: { readonly problem: string }[] = [];
  const found = await Promise.all(
    entries.map(async (entry) => {
      if (!isDiscovery(entry)) return [entry];
      try {
        return await discover(entry);
      } catch (error) {
        const why = errorText(error);
        problems.push({ problem: `${shownDiscovery(entry)}: ${why}` });
        return [];
      }
    }),
  );
  return { addresses: found.flat(), problems };
}
