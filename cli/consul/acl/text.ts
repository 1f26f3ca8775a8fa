/** One line of what the acl commands print, with the value in its column. */
export type Field = readonly [name: string, value: string];

export interface Indexes {
  readonly CreateIndex: number | bigint;
  readonly ModifyIndex: number | bigint;
}

/** Values begin `width` characters after the start of the names. */
export function fieldLines(fields: readonly Field[], width: number, indent = ''): readonly string[] {
  return fields.map(([name, value]) => `${indent}${`${name}:`.padEnd(width)}${value}`);
}

/** What `-meta` adds. */
export function metaFields(row: Indexes & { readonly Hash?: string | null }): readonly Field[] {
  return [
    ...(row.Hash === undefined
      ? []
      : [['Hash', Buffer.from(row.Hash ?? '', 'base64').toString('hex')] as const]),
    ['Create Index', String(row.CreateIndex)],
    ['Modify Index', String(row.ModifyIndex)],
  ];
}

/** `2026-01-02T03:04:05.6Z` as Go prints a time: `2026-01-02 03:04:05.6 +0000 UTC`. */
export function shownTime(time: string): string {
  const [, date, clock, zone = 'Z'] = /^(\S+)T([\d:.]+)(Z|[-+]\d\d:\d\d)$/.exec(time) ?? [];
  if (date === undefined) return time;
  const offset = zone.replace(':', '');
  return `${date} ${clock} ${zone === 'Z' ? '+0000 UTC' : `${offset} ${offset}`}`;
}
