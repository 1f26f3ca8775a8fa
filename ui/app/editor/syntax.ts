import { parseAllDocuments } from 'yaml';
import type { Format } from '../value.ts';

/** The first reason why a text is not of its format. An empty text has none. */
export function syntaxProblem(text: string, format: Format): string | undefined {
  if (text === '' || format === 'Text') return undefined;
  try {
    if (format === 'JSON') JSON.parse(text);
    else {
      for (const document of parseAllDocuments(text, { logLevel: 'silent' })) {
        if (document.errors[0] !== undefined) throw document.errors[0];
      }
    }
    return undefined;
  } catch (error) {
    const [reason = ''] = (error as Error).message.split('\n');
    return `This is not valid ${format}: ${reason.replace(/:$/, '')}`;
  }
}
