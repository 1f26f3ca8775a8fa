import { isScalar, LineCounter, parseAllDocuments, visit } from 'yaml';
import type { Format } from '../value.ts';

/** The first reason why a text is not of its format. An empty text has none. */
export function syntaxProblem(text: string, format: Format): string | undefined {
  if (text === '' || format === 'Text') return undefined;
  try {
    if (format === 'JSON') JSON.parse(text);
    else expectYaml(text);
    return undefined;
  } catch (error) {
    const [reason = ''] = (error as Error).message.split('\n');
    return `This is not valid ${format}: ${reason.replace(/:$/, '')}`;
  }
}

/** The library compares each key of a map with all others, which takes seconds for thousands of keys. So that is done here. */
function expectYaml(text: string): void {
  const lineCounter = new LineCounter();
  for (const document of parseAllDocuments(text, { logLevel: 'silent', uniqueKeys: false, lineCounter })) {
    if (document.errors[0] !== undefined) throw document.errors[0];
    visit(document, {
      Map: (_, { items }) => {
        const seen = new Set<unknown>();
        for (const key of items.map((pair) => pair.key).filter(isScalar)) {
          if (seen.has(key.value))
            throw new Error(
              `Map keys must be unique at line ${lineCounter.linePos(key.range?.[0] ?? 0).line}`,
            );
          seen.add(key.value);
        }
      },
    });
  }
}
