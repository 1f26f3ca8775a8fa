import { describeMixedMigration } from './mixed-migration.ts';

// upgrade.test.ts has the releases before this one.
describeMixedMigration('0d4cca37', { keepsNodes: true });
