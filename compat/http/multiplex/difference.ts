import type { Steps } from '../../../src/kernel/steps.ts';
import { Chunks } from '../../../src/kernel/chunks.ts';

// The difference between two byte strings: a list of instructions that makes the target from the base. An instruction is three
// numbers of 32 bits and some bytes: how many new bytes follow, how many bytes are copied after them, and from which position in the base.

const instructionBytes = 12;
const blockBytes = 32;
/** This many bytes are looked at between two pauses. */
const stepBytes = 16 * 1024;

const multiplier = 0x01000193;
/** The weight in a block's hash of the byte that has just left the block. */
const leavingWeight = Array.from({ length: blockBytes }).reduce<number>(
  (power) => Math.imul(power, multiplier),
  1,
);

/**
 * Finds blocks of the base in the target by a rolling hash, as rsync does, and extends each match in both directions. Only blocks
 * that occur once in the base count. In a list of similar JSON objects, any other block would match in the wrong object.
 */
export function* difference(base: Buffer, target: Buffer): Steps<Buffer> {
  const parts: Buffer[] = [];
  /** The target is described up to here. */
  let described = 0;
  const copy = (at: number, from: number, bytes: number): void => {
    const instruction = Buffer.allocUnsafe(instructionBytes);
    instruction.writeUInt32BE(at - described, 0);
    instruction.writeUInt32BE(bytes, 4);
    instruction.writeUInt32BE(from, 8);
    parts.push(instruction, target.subarray(described, at));
    described = at + bytes;
  };
  copy(0, 0, equalBytes(base, 0, target, 0));
  if (base.length >= blockBytes && described < target.length) {
    const blocks = yield* uniqueBlocks(base);
    for (let at = described; at + blockBytes <= target.length; yield) {
      const match = findBlock(blocks, base, target, at);
      if (match === undefined) {
        at += stepBytes;
        continue;
      }
      let { inBase, inTarget } = match;
      while (inBase > 0 && inTarget > described && base[inBase - 1] === target[inTarget - 1]) {
        inBase -= 1;
        inTarget -= 1;
      }
      copy(inTarget, inBase, equalBytes(base, inBase, target, inTarget));
      at = described;
    }
  }
  copy(target.length, 0, 0);
  return Buffer.concat(parts);
}

/** Returns the target. @throws if the instructions do not fit the base, or make more than `bytesMax` */
export function applyDifference(base: Buffer, instructions: Buffer, bytesMax: number): Buffer {
  const parts = new Chunks();
  for (let at = 0; at < instructions.length;) {
    if (at + instructionBytes > instructions.length) throw new Error('the difference is cut off');
    const added = instructions.readUInt32BE(at);
    const copied = instructions.readUInt32BE(at + 4);
    const from = instructions.readUInt32BE(at + 8);
    at += instructionBytes + added;
    // Only the first and the last instruction copy less than a block.
    const isIdle = copied < blockBytes && at > instructionBytes + added && at < instructions.length;
    if (
      at > instructions.length ||
      from + copied > base.length ||
      parts.bytes + added + copied > bytesMax ||
      isIdle
    )
      throw new Error('the difference does not fit the previous response');
    if (added > 0) parts.push(instructions.subarray(at - added, at));
    parts.push(base.subarray(from, from + copied));
  }
  return Buffer.concat(parts.take());
}

/** A hash table of the base's blocks. A slot has the block's offset plus one, 0 for no block, or -1 for several. */
function* uniqueBlocks(base: Buffer): Steps<Int32Array> {
  const slots = new Int32Array(2 ** Math.ceil(Math.log2((4 * base.length) / blockBytes)));
  for (let from = 0; from < base.length; from += stepBytes, yield) addBlocks(slots, base, from);
  return slots;
}

function addBlocks(slots: Int32Array, base: Buffer, from: number): void {
  const last = Math.min(from + stepBytes, base.length) - blockBytes;
  for (let at = from; at <= last; at += blockBytes) {
    const slot = slotOf(slots, hashAt(base, at));
    slots[slot] = slots[slot] === 0 ? at + 1 : -1;
  }
}

/** The first block of the base that begins in the target within `stepBytes` after `from`. */
function findBlock(
  slots: Int32Array,
  base: Buffer,
  target: Buffer,
  from: number,
): { inBase: number; inTarget: number } | undefined {
  const last = Math.min(from + stepBytes, target.length - blockBytes);
  for (let at = from, hash = hashAt(target, from); at <= last; at++) {
    const inBase = (slots[slotOf(slots, hash)] as number) - 1;
    if (inBase >= 0 && isSameBlock(base, inBase, target, at)) return { inBase, inTarget: at };
    const [leaving, entering] = [target[at] as number, target[at + blockBytes] ?? 0];
    hash = (Math.imul(hash, multiplier) + entering - Math.imul(leaving, leavingWeight)) | 0;
  }
  return undefined;
}

function isSameBlock(a: Buffer, inA: number, b: Buffer, inB: number): boolean {
  for (let i = 0; i < blockBytes; i++) if (a[inA + i] !== b[inB + i]) return false;
  return true;
}

function hashAt(bytes: Buffer, at: number): number {
  let hash = 0;
  for (let i = at; i < at + blockBytes; i++) hash = (Math.imul(hash, multiplier) + (bytes[i] as number)) | 0;
  return hash;
}

function slotOf(slots: Int32Array, hash: number): number {
  return Math.imul(hash, 0x9e3779b1) >>> (Math.clz32(slots.length) + 1);
}

/** The length of the common beginning. Long stretches are compared natively. */
function equalBytes(a: Buffer, inA: number, b: Buffer, inB: number): number {
  const [most, stretch] = [Math.min(a.length - inA, b.length - inB), 2048];
  let n = 0;
  while (n + stretch <= most && a.compare(b, inB + n, inB + n + stretch, inA + n, inA + n + stretch) === 0)
    n += stretch;
  while (n < most && a[inA + n] === b[inB + n]) n += 1;
  return n;
}
