-- Undoes block_commit.sql. A plain CLOSE would fail if a rollback has already removed the cursor.
DO $$ BEGIN IF EXISTS (SELECT FROM pg_cursors WHERE name = ':name') THEN EXECUTE 'CLOSE :name'; END IF; END $$
