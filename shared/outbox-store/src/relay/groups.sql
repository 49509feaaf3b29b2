-- outbox.groups
-- Visit message groups, and find those whose first message can be claimed: free, due and not dead.
--   $1 text[]  destinations, each once
--   $2 text[]  of each the group to start at, in order of their names; the empty text for the first
--   $3 integer most groups to visit of each destination
--   $4 boolean whether to return the groups that can't be claimed; the last one visited comes in any case
-- It may leave out groups that are held, or have no due message.
-- Returns destination, message_group, lost_claims, retry_at and n_visited, in no order:
--   lost_claims  as in claim.sql, or NULL if the head can't be claimed
--   retry_at     when a head that can be claimed, and has failed before, became due again, in seconds since 1970; else NULL
--   n_visited    how many groups of the destination were visited; NULL except for the last of them
-- Uses message_group_idx, message_pkey. The first takes one step for each group, however many messages wait in it. The second is read
-- only for a free head that was scheduled or put back.
SELECT b.destination, visited.message_group, visited.lost_claims, visited.retry_at, visited.n_visited
-- begin bounds $1::text[]
FROM outbox.bounds($1::text[])
-- end bounds
AS b
CROSS JOIN LATERAL (SELECT ($2::text[])[array_position($1, b.destination)]) AS page (first_group)
CROSS JOIN LATERAL outbox.due_groups(b.destination, b.groups, b.unlisted_from, page.first_group, $3::integer) AS due
CROSS JOIN LATERAL (
    SELECT head.message_group,
           CASE WHEN NOT head.is_dead AND head.free_at <= now() THEN head.lost_claims END AS lost_claims,
           CASE WHEN NOT head.is_dead AND head.free_at <= now() AND head.free_at > '-infinity' THEN (
               SELECT date_part('epoch', m.available_at) FROM outbox.message AS m WHERE m.id = head.id AND m.first_failed_at IS NOT NULL
           ) END AS retry_at,
           CASE WHEN lead(head.message_group) OVER by_name IS NULL THEN (row_number() OVER by_name)::integer END AS n_visited
    FROM (
        SELECT *
        FROM outbox.group_heads(b.destination, due.groups, due.unlisted_from, page.first_group, $3)
        ORDER BY message_group COLLATE "C"
        LIMIT $3
    ) AS head
    WINDOW by_name AS (ORDER BY head.message_group COLLATE "C")
) AS visited
WHERE $4::boolean OR visited.lost_claims IS NOT NULL OR visited.n_visited IS NOT NULL
