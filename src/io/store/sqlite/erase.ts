import { fstatSync, readSync, writeSync } from 'node:fs';
import { parseTrunk } from './free-pages.ts';
import { pageBytes } from './rows.ts';

// Deleted values stay in the unused bytes of a database file (https://sqlite.org/fileformat2.html). SQLite's own remedies do not fit:
// VACUUM stops all writes, and `secure_delete` slows large writes and misses the copies that remain when rows move to other pages.

/** The first byte of a page of a B-tree. */
const [indexInterior, tableInterior, indexLeaf, tableLeaf] = [2, 5, 10, 13];

/** An overflow page begins with a page number. Below this one, its first byte cannot be that of a B-tree's page. */
const pagesMax = 2 ** 25;

/** An overflow page has so much of a long row, after the number of the next page. */
const overflowBytes = pageBytes - 4;

/** The part of a row that does not fit into its page. */
interface Overflow {
  readonly firstPage: number;
  readonly bytes: number;
}

/**
 * Overwrites the unused bytes of a database file with zeros, and yields after each page. It changes no byte that has a meaning, so
 * readers may go on, and a crash does no harm. The file must be a whole database, and nobody else may write it meanwhile.
 * @param only the pages to erase, with the overflow pages of their rows. Default: all.
 * @throws before it changes a page that it does not understand
 */
export function* eraseUnusedBytes(descriptor: number, only?: ReadonlySet<number>): Generator<void, void> {
  const count = Math.floor(fstatSync(descriptor).size / pageBytes);
  const read = (number: number): Buffer => {
    const page = Buffer.allocUnsafe(pageBytes);
    const offset = (number - 1) * pageBytes;
    expectKnown(number > 0 && readSync(descriptor, page, 0, pageBytes, offset) === pageBytes, number);
    return page;
  };
  const replace = (number: number, page: Buffer, erased: Buffer): void => {
    if (!erased.equals(page)) writeSync(descriptor, erased, 0, pageBytes, (number - 1) * pageBytes);
  };
  const keepStart = (number: number, page: Buffer, bytes: number): void =>
    replace(number, page, Buffer.from(page).fill(0, bytes));

  const header = read(1);
  const isPlain = header.readUInt16BE(16) === pageBytes && header[20] === 0 && header.readUInt32BE(52) === 0;
  expectKnown(isPlain && count < pagesMax, 1);

  const isFree = new Uint8Array(count + 1);
  for (let trunk = header.readUInt32BE(32); trunk !== 0; yield) {
    const page = read(trunk);
    const { leaves, next, usedBytes } = parseTrunk(page);
    expectKnown(isFree[trunk] === 0 && leaves.every((leaf) => leaf > 1 && leaf <= count), trunk);
    for (const leaf of leaves) isFree[leaf] = 1;
    keepStart(trunk, page, usedBytes);
    // From here on it is taken for an overflow page, and left alone.
    isFree[trunk] = 2;
    trunk = next;
  }

  // The first page has only the schema.
  for (let number = 2; number <= count; number++) {
    if (only?.has(number) === false) continue;
    const page = read(number);
    if (isFree[number] === 1) keepStart(number, page, 0);
    else if ([indexInterior, tableInterior, indexLeaf, tableLeaf].includes(page.readUInt8(0))) {
      const { erased, overflows } = parseTreePage(page, number);
      replace(number, page, erased);
      for (const { firstPage, bytes } of overflows) {
        let [last, left] = [firstPage, bytes];
        for (; left > overflowBytes; left -= overflowBytes, yield) last = read(last).readUInt32BE(0);
        const lastPage = read(last);
        expectKnown(lastPage.readUInt32BE(0) === 0, last);
        keepStart(last, lastPage, 4 + left);
      }
    }
    yield;
  }
}

/** Returns a copy of the page with only its header, its cells and the headers of its free blocks. */
function parseTreePage(page: Buffer, number: number): { erased: Buffer; overflows: Overflow[] } {
  const [erased, overflows] = [Buffer.alloc(pageBytes), [] as Overflow[]];
  const type = page.readUInt8(0);
  const headerBytes = type === indexLeaf || type === tableLeaf ? 8 : 12;
  const pointersEnd = headerBytes + 2 * page.readUInt16BE(3);
  page.copy(erased, 0, 0, pointersEnd);
  // All before the first cell, and the fragments between cells.
  let knownBytes = page.readUInt16BE(5) + page.readUInt8(7);
  for (let pointer = headerBytes; pointer < pointersEnd; pointer += 2) {
    const start = page.readUInt16BE(pointer);
    const { end, overflow } = parseCell(page, type, start);
    knownBytes += page.copy(erased, start, start, Math.max(end, start + 4));
    if (overflow !== undefined) overflows.push(overflow);
  }
  for (let block = page.readUInt16BE(1), before = 0; block !== 0; block = page.readUInt16BE(block)) {
    expectKnown(block > before, number);
    page.copy(erased, block, block, block + 4);
    knownBytes += page.readUInt16BE(block + 2);
    before = block;
  }
  expectKnown(knownBytes === pageBytes, number);
  return { erased, overflows };
}

function parseCell(page: Buffer, type: number, start: number): { end: number; overflow?: Overflow } {
  let at = type === indexLeaf || type === tableLeaf ? start : start + 4;
  // The ninth byte of a varint is its last. Only a row ID can be so long, and its value is not needed.
  const varint = (): number => {
    for (let value = 0, length = 1; ; length++) {
      const byte = page.readUInt8(at++);
      value = value * 128 + (byte & 127);
      if (byte < 128 || length === 9) return value;
    }
  };
  const payloadBytes = type === tableInterior ? 0 : varint();
  if (type === tableInterior || type === tableLeaf) varint();
  const localMax = type === tableLeaf ? pageBytes - 35 : Math.floor(((pageBytes - 12) * 64) / 255) - 23;
  if (payloadBytes <= localMax) return { end: at + payloadBytes };
  const localMin = Math.floor(((pageBytes - 12) * 32) / 255) - 23;
  const fitting = localMin + ((payloadBytes - localMin) % overflowBytes);
  const local = fitting <= localMax ? fitting : localMin;
  return {
    end: at + local + 4,
    overflow: { firstPage: page.readUInt32BE(at + local), bytes: payloadBytes - local },
  };
}

function expectKnown(isKnown: boolean, page: number): void {
  if (!isKnown)
    throw new Error(
      `deleted values were not erased, because page ${page} of the database has an unexpected format: stop the gateway, and run VACUUM`,
    );
}
