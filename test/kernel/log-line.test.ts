import { describe, expect, test } from '@jest/globals';
import { renderLogJson, renderLogText, type LogLine } from '../../src/kernel/log-line.ts';

const line: LogLine = {
  level: 'warn',
  time: '2026-11-22T15:54:50.865Z',
  name: 'agent',
  message: 'two\nlines',
  fields: { empty: '', plain: 'x', spaced: 'a "b"', assigned: 'k=v', count: 3, off: false, none: null },
};

describe('a line of the log', () => {
  test('is one line of text, with field values quoted where they could be misread', () => {
    expect(renderLogText(line)).toBe(
      '2026-11-22T15:54:50.865Z [WARN]  agent: two lines: empty="" plain=x spaced="a \\"b\\"" assigned="k=v" count=3 off=false none=null',
    );
  });

  test('has no control character of a name or reason, as text and as JSON', () => {
    const hostile = 'a\u001b[2J\u0007\u009b\u007fb';
    for (const render of [renderLogText, renderLogJson])
      expect(render({ ...line, message: hostile, fields: { node: hostile } })).toMatch(/^[ -~]+$/);
  });

  test('ends with its message when there are no fields', () => {
    expect(renderLogText({ ...line, level: 'error', fields: {} })).toBe(
      '2026-11-22T15:54:50.865Z [ERROR] agent: two lines',
    );
  });

  test('as JSON has the field names of Consul', () => {
    expect(JSON.parse(renderLogJson(line))).toEqual({
      '@level': 'warn',
      '@message': 'two\nlines',
      '@module': 'agent',
      '@timestamp': '2026-11-22T15:54:50.865000Z',
      ...line.fields,
    });
  });
});
