-- outbox.places_in_s3
-- List where copies of messages are kept in S3, as far as relays and purges have recorded it.
-- Returns archives, from the latest purges, and bodies, from the destinations' option claim_check.
-- Uses run_latest_idx, and destination_pkey.
SELECT
    ARRAY(
        SELECT DISTINCT report ->> 'archive'
        FROM (SELECT report FROM outbox.run WHERE function = 'purge' ORDER BY ended_at DESC LIMIT 200) AS latest
        WHERE report ->> 'archive' IS NOT NULL
    ) AS archives,
    ARRAY(SELECT DISTINCT claim_check FROM outbox.destination WHERE name >= '' AND claim_check IS NOT NULL) AS bodies
