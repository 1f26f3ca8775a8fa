import { defaultKeymap, history, historyKeymap, insertNewlineKeepIndent } from '@codemirror/commands';
import { json } from '@codemirror/lang-json';
import { yaml } from '@codemirror/lang-yaml';
import { bracketMatching, HighlightStyle, syntaxHighlighting } from '@codemirror/language';
import { openSearchPanel, search, searchKeymap } from '@codemirror/search';
import { Compartment, EditorState, type Extension } from '@codemirror/state';
import { EditorView, highlightSpecialChars, keymap, lineNumbers } from '@codemirror/view';
import { tags } from '@lezer/highlight';
import type { Format } from '../value.ts';

export interface CodeView {
  /** `text` has `\n` for every line ending. Another text than the one that is shown starts a new history of undo. */
  show(text: string, format: Format, isReadOnly: boolean): void;
  search(): void;
  destroy(): void;
}

// The colours are those of style.css, so they follow the light and the dark scheme.
const theme = EditorView.theme({
  '&': { maxHeight: '65vh', border: '1px solid var(--line)', background: 'var(--card)', fontSize: '13px' },
  '&.cm-focused': { outline: '3px solid var(--focus)' },
  '.cm-scroller': { fontFamily: "ui-monospace, 'SF Mono', Menlo, Consolas, 'DejaVu Sans Mono', monospace" },
  '.cm-content, .cm-gutter': { minHeight: '14em' },
  '.cm-content': { caretColor: 'var(--text)' },
  '.cm-gutters': { background: 'var(--soft)', color: 'var(--muted)', border: 'none' },
  '.cm-panels': { background: 'var(--soft)', color: 'var(--text)', zIndex: '1' },
  '.cm-textfield, .cm-button': { background: 'var(--card)', color: 'var(--text)', fontSize: '13px' },
  '.cm-panel.cm-search label': { fontSize: '13px' },
  '.cm-panel.cm-search [name=close]': { color: 'var(--text)', width: '24px', height: '24px' },
  '.cm-searchMatch': { background: 'var(--unknown-bg)' },
  '.cm-searchMatch-selected': { outline: '2px solid var(--unknown)' },
  '.cm-specialChar': { color: 'var(--bad)' },
});

const colours = HighlightStyle.define([
  { tag: tags.propertyName, color: 'var(--accent)' },
  { tag: tags.string, color: 'var(--good)' },
  { tag: [tags.number, tags.bool, tags.null], color: 'var(--focus)' },
  { tag: tags.comment, color: 'var(--muted)', fontStyle: 'italic' },
]);

const languages: Readonly<Record<Format, Extension>> = { Text: [], JSON: json(), YAML: yaml() };

/** In a shadow root CodeMirror adopts its style sheets, so the content security policy need not allow inline styles. */
export function createCodeView(host: HTMLElement, onChange: (text: string) => void): CodeView {
  const root = host.attachShadow({ mode: 'open' });
  const settings = new Compartment();
  const extensions = [
    lineNumbers(),
    highlightSpecialChars(),
    history(),
    bracketMatching(),
    search({ top: true }),
    syntaxHighlighting(colours),
    theme,
    EditorView.lineWrapping,
    EditorView.contentAttributes.of({ 'aria-label': 'Value', tabindex: '0' }),
    // The default for Enter also removes blanks around the cursor. Tab is not bound, so it leaves the editor.
    keymap.of([
      { key: 'Enter', run: insertNewlineKeepIndent },
      ...defaultKeymap,
      ...historyKeymap,
      ...searchKeymap,
    ]),
    EditorView.updateListener.of(({ docChanged, state }) => docChanged && onChange(state.doc.toString())),
    settings.of([]),
  ];
  const view = new EditorView({ root, parent: root, extensions });
  return {
    show(text, format, isReadOnly) {
      if (text !== view.state.doc.toString()) view.setState(EditorState.create({ doc: text, extensions }));
      if (
        view.state.readOnly === isReadOnly &&
        (settings.get(view.state) as Extension[])[0] === languages[format]
      )
        return;
      view.dispatch({
        effects: settings.reconfigure([languages[format], EditorState.readOnly.of(isReadOnly)]),
      });
    },
    search: () => void openSearchPanel(view),
    destroy: () => view.destroy(),
  };
}
