/** A member has this tag while its core is full. Gateways of release 0.8 never set it. */
export const coreTag = 'core';
