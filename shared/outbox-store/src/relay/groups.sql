-- outbox.groups
-- Visit message groups, and find those whose first message can be claimed: free, due and not dead.
--   $1 text[]  destinations, each once
--   $2 text[]  of each the group to start at, in order of their names; the empty text for the first
--   $3 integer most groups to visit of each destination
-- It may leave out groups that have no due message.
-- Returns destination, message_group and lost_claims (as in claim.sql) of every group visited, in no order; lost_claims is
-- NULL where the head can't be claimed.
-- Uses message_group_idx, one step for each group, however many messages wait in it.
SELECT b.destination, head.message_group,
       CASE WHEN NOT head.is_dead AND head.free_at <= now() THEN head.lost_claims END AS lost_claims
-- begin bounds $1::text[]
FROM outbox.bounds($1::text[])
-- end bounds
AS b
CROSS JOIN LATERAL (SELECT ($2::text[])[array_position($1, b.destination)]) AS page (first_group)
CROSS JOIN LATERAL outbox.due_groups(b.destination, b.groups, b.unlisted_from, page.first_group, $3::integer) AS due
CROSS JOIN LATERAL (
    SELECT *
    FROM outbox.group_heads(b.destination, due.groups, due.unlisted_from, page.first_group, $3)
    ORDER BY message_group COLLATE "C"
    LIMIT $3
) AS head
