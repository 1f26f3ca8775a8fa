import { html, type Child, type Markup } from './markup.ts';

export function section(id: string, title: string, body: Child): Markup {
  return html`<section id="${id}">
    <h2>${title}</h2>
    ${body}
  </section>`;
}

/** A section for those who want to know more. Its title is shown, and the rest where it is asked for. */
export function foldedSection(id: string, title: string, body: Child): Markup {
  return html`<details class="more" id="${id}">
    <summary><h2>${title}</h2></summary>
    ${body}
  </details>`;
}
