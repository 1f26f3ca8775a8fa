/** The newest version of Consul beside which the tests have run. */
export const newestTested = '1.22';

export function isNewerThanTested(version: string): boolean {
  const minor = /^\d+\.\d+/.exec(version)?.[0];
  return minor !== undefined && minor.localeCompare(newestTested, 'en', { numeric: true }) > 0;
}
