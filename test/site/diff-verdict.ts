/** All machines of a site share this machine's cores, so the swap of a host delays the servers. No test asserts the speed of the cores. */
const delay = / took [\d.]+ m?s or longer, /;

/** The judge uses each token once more after it has revoked it. A newly swapped host has no earlier refusals to compare those with. */
export const refusalOfRevokedToken =
  /: [\d,]+ of [\d,]+ reads of keys got 403\. Before: no such request\..*, key revoked\/secret\b/;

/** Whether a diff is worse only by what the day itself causes, and the diff rightly names. */
export function isCausedByTheDay(printed: string): boolean {
  const worse = printed.match(/^ +WORSE .*/gm) ?? [];
  return worse.length > 0 && worse.every((line) => delay.test(line) || refusalOfRevokedToken.test(line));
}
