import { Duplex } from 'node:stream';
import { expect, test } from '@jest/globals';
import { Frame, Frames } from '../../../../compat/http/multiplex/frames.ts';
import { hostFrame } from '../../../fuzz/parsers.ts';

const pingsPerRead = 5000;

/** A connection on which a host sends pings without end, and reads nothing. */
function flooded(backlogBytesMax: number): { pings: number; readonly socket: Duplex } {
  const chunk = Buffer.alloc(13 * pingsPerRead, hostFrame(Frame.ping, 0));
  const socket = new Duplex({ read: () => undefined, write: () => undefined });
  for (let reads = 0; reads < 100; reads++) socket.push(chunk);
  const seen = { pings: 0, socket };
  const frames: Frames = new Frames(socket, {
    later: (flush) => flush(),
    backlogBytesMax,
    receive: () => {
      seen.pings += 1;
      frames.send(Frame.pong, 0);
    },
  });
  return seen;
}

test('a flood of short frames gets one read of the socket in each turn of the event loop', async () => {
  const seen = flooded(Infinity);
  await new Promise(setImmediate);
  seen.socket.destroy();
  expect(seen.pings).toBe(pingsPerRead);
});

test('responses that a host does not read count with their memory, and not only with their bytes', async () => {
  const seen = flooded(1024 * 1024);
  for (let turns = 0; turns < 200; turns++) await new Promise(setImmediate);
  // By their 13 bytes alone, 80,000 would fit.
  expect(seen.pings).toBeGreaterThan(pingsPerRead);
  expect(seen.pings).toBeLessThan(20_000);
});
