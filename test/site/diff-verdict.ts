/**
 * Whether a diff is worse only because responses were slower. All machines of a site share this machine's cores, so the swap of a
 * host delays the servers, and the diff rightly says so. Whether it does depends on the speed of the cores, which no test asserts.
 */
export function isOnlyDelayed(printed: string): boolean {
  const worse = printed.match(/^ +WORSE .*/gm) ?? [];
  return worse.length > 0 && worse.every((line) => / took [\d.]+ m?s or longer, /.test(line));
}
