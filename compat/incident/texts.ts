// What the commands and the UI both say.

import type { ShownChange } from './bodies.ts';

export function authorText({ Author: author }: ShownChange): string {
  if (author === 'consul') return 'in Consul, which names no author';
  if (author === 'unknown') return 'by an unknown author';
  if (author === 'hidden') return '(the author needs operator:read)';
  const { Token, Description, Host } = author;
  return Token === ''
    ? `from ${Host}`
    : `by token ${Token}${Description ? ` (${Description})` : ''} from ${Host}`;
}

export const gapTexts = {
  after: 'Gap: the key may have had later versions that this server has not recorded.',
  within: 'Gap: there may have been other versions before this one, which this server has not seen.',
} as const;
