-- Part of to_20.sql: applies the migration that the psql variable `migration` names, unless it has been applied.
SELECT outbox.schema_version() < substring(:'migration', '[0-9]+')::integer AS is_pending,
       format('../migrations/%s.sql', :'migration') AS file \gset
\if :is_pending
    SET lock_timeout = 0; -- Building an index blocks nobody.
    \ir index.sql
    BEGIN;
    \ir lock.sql
    \ir :file
    COMMIT;
    \echo applied :migration
\endif
