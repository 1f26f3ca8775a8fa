import { tmpdir } from 'node:os';
import { BodyStore } from '../../compat/http/response/body-store.ts';

export const keepBody = new BodyStore({ directory: tmpdir() }).keep;
