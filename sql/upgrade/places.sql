-- Keeps the places in S3 that version 19 still knows.
INSERT INTO outbox.place (kind, address)
SELECT 'archive', r.report ->> 'archive' FROM outbox.run AS r WHERE r.function = 'purge' AND r.report ->> 'archive' IS NOT NULL
UNION
SELECT 'bodies', d.claim_check FROM outbox.destination AS d WHERE d.claim_check IS NOT NULL;
