const troubles = /leader|rate limit|i\/o timeout|deadline|\bEOF\b|connection re(fused|set)/i;

/**
 * Whether a response means that Consul cannot process writes at the moment. Other errors are about the request itself, although
 * Consul responds to those with 500 too.
 */
export function isTransientError(status: number, text: string): boolean {
  if (status === 429 || (status > 500 && status < 600)) return true;
  return status === 500 && troubles.test(text);
}
