/**
 * HTML, as opposed to text that is still to be escaped. Only the tag `html` makes it. Keys, values and reasons in a report
 * are whatever a client wrote, and can never become markup.
 */
export class Markup {
  readonly #text: string;

  constructor(parts: TemplateStringsArray, children: readonly Child[]) {
    let text = parts[0] ?? '';
    for (const [at, child] of children.entries()) text += render(child) + (parts[at + 1] ?? '');
    this.#text = text;
  }

  toString(): string {
    return this.#text;
  }
}

export type Child = Markup | string | number | null | undefined | false | readonly Child[];

/** Makes markup of a template. Values are escaped, for text as well as for quoted attributes. */
export function html(parts: TemplateStringsArray, ...children: readonly Child[]): Markup {
  return new Markup(parts, children);
}

function render(child: Child): string {
  if (child === null || child === undefined || child === false) return '';
  if (child instanceof Markup) return child.toString();
  if (typeof child === 'object') return child.map(render).join('');
  return escapeMarkup(typeof child === 'number' ? String(child) : visible(child));
}

const entities: Readonly<Record<string, string>> = {
  '&': '&amp;',
  '<': '&lt;',
  '>': '&gt;',
  '"': '&quot;',
  "'": '&#39;',
};

export function escapeMarkup(text: string): string {
  return text.replace(/[&<>"']/g, (char) => entities[char] ?? char);
}

/** Escapes control characters, and those that change the direction of text, as `\\u…`. */
export function visible(text: string): string {
  return text.replace(
    // eslint-disable-next-line no-control-regex
    /[\u0000-\u0008\u000b-\u001f\u007f-\u009f\u061c\u200b-\u200f\u2028-\u202e\u2060-\u2069\ufeff\ufffe\uffff]|[\ud800-\udbff](?![\udc00-\udfff])|(?<![\ud800-\udbff])[\udc00-\udfff]/g,
    (char) => `\\u${(char.codePointAt(0) ?? 0).toString(16).padStart(4, '0')}`,
  );
}
