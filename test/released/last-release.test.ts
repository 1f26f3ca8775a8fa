import { describeMixedMigration } from './mixed-migration.ts';

// upgrade.test.ts has the releases before this one.
describeMixedMigration('1aedc18e');
