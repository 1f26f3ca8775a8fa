import { config } from 'zod';

// The content security policy forbids compiled validators. This must run before a schema is declared.
config({ jitless: true });
