import { tmpdir } from 'node:os';
import { BodyStore } from '../../compat/http/body-store.ts';
import { Turns } from '../../src/runtime/turns.ts';

export const keepBody = new BodyStore({ directory: tmpdir(), turns: new Turns(() => 0) }).keep;
