/** A member has this tag while its core is full. */
export const coreTag = 'core';
