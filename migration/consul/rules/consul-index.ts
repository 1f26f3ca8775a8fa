/** A gateway's index is a time in microseconds, far above any index of Consul. */
export const consulIndexMax = 2 ** 50;
