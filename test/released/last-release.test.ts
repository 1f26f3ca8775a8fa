import { describeMixedMigration } from './mixed-migration.ts';

// upgrade.test.ts has the releases before this one.
describeMixedMigration('93767d85', { keepsNodes: true });
