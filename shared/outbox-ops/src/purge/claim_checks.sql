-- outbox.claim_checks
-- List the places where the destinations store their large bodies.
-- Returns claim_check, with the source's folder.
SELECT DISTINCT claim_check FROM outbox.destination WHERE claim_check IS NOT NULL
