import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { CodeView } from '../editor/code-view.ts';
import type { Editor } from '../editor/editor.ts';
import type { Live } from '../live.ts';
import { visible } from '../parts/text.ts';
import { type Format, formats } from '../value.ts';

export function useEditor(): Live<Editor> {
  const [editor, setEditor] = useState<Live<Editor>>({});
  useEffect(() => {
    import('../editor/editor.ts').then(
      (loaded) => setEditor({ value: loaded.editor }),
      () =>
        setEditor({
          problem: { status: 0, text: 'The editor could not be loaded from the gateway. Reload the page.' },
        }),
    );
  }, []);
  return editor;
}

/** The syntax is checked once typing has paused for this long. */
const checkAfterMs = 300;
/** Checking more YAML than this would interrupt typing. */
const liveYamlCharsMax = 50_000;

export function ValueField(props: {
  readonly editor: Editor;
  readonly text: string;
  readonly format: Format;
  readonly isReadOnly: boolean;
  readonly onChange: (text: string) => void;
  readonly onFormat: (format: Format) => void;
}) {
  const { editor, text, format, isReadOnly, onFormat } = props;
  const host = useRef<HTMLDivElement>(null);
  const view = useRef<CodeView | undefined>(undefined);
  const onChange = useRef(props.onChange);
  onChange.current = props.onChange;
  const [warning, setWarning] = useState<string>();
  useLayoutEffect(() => {
    if (host.current !== null)
      view.current = editor.createCodeView(host.current, (typed) => onChange.current(typed));
    return () => view.current?.destroy();
  }, [editor]);
  useLayoutEffect(() => view.current?.show(text, format, isReadOnly), [text, format, isReadOnly]);
  useEffect(() => {
    const check = (): string | undefined =>
      format === 'YAML' && text.length > liveYamlCharsMax
        ? 'YAML of this size is not checked while you type.'
        : editor.syntaxProblem(text, format);
    const timer = setTimeout(() => setWarning(check()), checkAfterMs);
    return () => clearTimeout(timer);
  }, [editor, text, format]);
  return (
    <>
      <div class="editor-tools">
        <strong>Value</strong>
        <select
          aria-label="Format"
          value={format}
          onChange={(event) => onFormat(formats.find((each) => each === event.currentTarget.value) ?? 'Text')}
        >
          {formats.map((each) => (
            <option key={each}>{each}</option>
          ))}
        </select>
        <button type="button" onClick={() => view.current?.search()}>
          Find
        </button>
      </div>
      <div ref={host} />
      <p role="status" class="warn syntax">
        {visible(warning ?? '')}
      </p>
    </>
  );
}
