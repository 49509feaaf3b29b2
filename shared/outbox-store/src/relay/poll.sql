-- outbox.poll
-- Add the checks of every poll to the one row of another statement. A statement of their own would cost more than the checks.
--   $1 text[] the relay's destinations
-- Returns that statement's columns, and:
--   kept     for each destination that keeps a target: its name, that target, reaches_aws, and whether a refusal is on record
--   n_known  that column of each row of outbox.identity
--
-- It fails with 25006 on a replica or a read-only database, as a claim would. An idle relay writes nothing, and would otherwise stay
-- there. That check reads and locks no row, and uses no transaction id.
SELECT polled.*,
       ARRAY(SELECT concat_ws(' ', name, kept_target, reaches_aws, refused_target IS NOT NULL)
             FROM outbox.destination WHERE name = ANY ($1::text[]) AND kept_target IS NOT NULL) AS kept,
       ARRAY(SELECT n_known FROM outbox.identity_state WHERE n_known IS NOT NULL) AS n_known,
       (SELECT true FROM outbox.destination WHERE false FOR KEY SHARE) AS needs_writer
FROM (
-- begin polled
    SELECT
-- end polled
) AS polled
