-- outbox.with_commit_order
-- List the destinations that have commit order.
-- Returns name.
SELECT name
FROM outbox.destination
WHERE commit_order
ORDER BY name
