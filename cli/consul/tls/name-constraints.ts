import { Extension } from '@peculiar/x509';

// An X.509 extension (RFC 5280, 4.2.1.10) that limits the names for which a CA may sign. Only permitted DNS names are
// written and read here.

const nameConstraintsId = '2.5.29.30';
const sequence = 0x30;
const permittedSubtrees = 0xa0;
const dnsName = 0x82;

export function permitNames(names: readonly string[]): Extension {
  const subtrees = names.map((name) => element(sequence, element(dnsName, Buffer.from(name, 'latin1'))));
  const value = element(sequence, element(permittedSubtrees, Buffer.concat(subtrees)));
  return new Extension(nameConstraintsId, true, value);
}

/** The names that a CA may sign for; undefined where there is no limit. */
export function permittedNames(extensions: readonly Extension[]): readonly string[] | undefined {
  const extension = extensions.find(({ type }) => type === nameConstraintsId);
  if (extension === undefined) return undefined;
  const [constraints] = elements(Buffer.from(extension.value));
  const permitted = elements(constraints?.contents).find(({ tag }) => tag === permittedSubtrees);
  return elements(permitted?.contents)
    .flatMap(({ contents }) => elements(contents))
    .filter(({ tag }) => tag === dnsName)
    .map(({ contents }) => contents.toString('latin1'));
}

interface Element {
  readonly tag: number;
  readonly contents: Buffer;
}

/** DER: a tag, the length, the contents. Lengths from 128 on have a byte before them that counts their bytes. */
function element(tag: number, contents: Buffer): Buffer {
  const { length } = contents;
  const lengthBytes =
    length < 128 ? [length] : length < 256 ? [0x81, length] : [0x82, length >> 8, length & 0xff];
  return Buffer.concat([Buffer.from([tag, ...lengthBytes]), contents]);
}

function elements(bytes: Buffer = Buffer.alloc(0)): readonly Element[] {
  const found: Element[] = [];
  for (let at = 0; at + 1 < bytes.length;) {
    const first = bytes.readUInt8(at + 1);
    const longer = first < 128 ? 0 : first - 128;
    const length = longer === 0 ? first : bytes.readUIntBE(at + 2, longer);
    const start = at + 2 + longer;
    found.push({ tag: bytes.readUInt8(at), contents: bytes.subarray(start, start + length) });
    at = start + length;
  }
  return found;
}
