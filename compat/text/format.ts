import { escapeControls } from '../../src/kernel/escape-controls.ts';

/** `41,203`. The first call of `toLocaleString` would stall the event loop for 10 ms. */
export function count(value: number): string {
  return String(Math.round(value)).replace(/\B(?=(\d{3})+$)/g, ',');
}

export function plural(value: number, one: string, many = `${one}s`): string {
  return `${count(value)} ${value === 1 ? one : many}`;
}

export function bytes(value: number): string {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
  let amount = value;
  let unit = 0;
  while (amount >= 1024 && unit < units.length - 1) {
    amount /= 1024;
    unit += 1;
  }
  return `${unit === 0 ? amount : amount.toFixed(1)} ${units[unit] ?? 'B'}`;
}

/** `850 ms`, `2.3 s`, `12 s`, `4 min 10 s`, `2 h 5 min`, `4 d 3 h`. */
export function duration(ms: number): string {
  if (Math.round(ms) < 1000) return `${Math.round(ms)} ms`;
  if (ms < 9950) return `${(ms / 1000).toFixed(1)} s`;
  const seconds = Math.round(ms / 1000);
  if (seconds < 60) return `${seconds} s`;
  const minutes = Math.floor(seconds / 60);
  if (minutes < 60) return `${minutes} min ${seconds % 60} s`;
  const hours = Math.floor(minutes / 60);
  return hours < 48 ? `${hours} h ${minutes % 60} min` : `${Math.floor(hours / 24)} d ${hours % 24} h`;
}

/** A share from 0 to 1 as a percentage, with enough digits to tell a small one from zero. */
export function percent(share: number): string {
  const value = share * 100;
  if (value === 0) return '0 %';
  if (value >= 10) return `${value.toFixed(0)} %`;
  return `${Number(value.toPrecision(2))} %`;
}

/** A text for a terminal, of one line or many. It may contain what somebody else wrote, such as a reason or the name of a key. */
export function terminalText(text: string): string {
  return escapeControls(text);
}

/** A key for a terminal: in quotes, with control characters escaped, when it has spaces or such characters. */
export function shownKey(key: string): string {
  return /^[\p{L}\p{N}\p{P}\p{S}]+$/u.test(key) ? key : JSON.stringify(key);
}

/** One argument of a command line, quoted for a POSIX shell where that is needed. */
export function shellWord(word: string): string {
  return /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`;
}
