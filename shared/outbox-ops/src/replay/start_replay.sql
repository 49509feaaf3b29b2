-- outbox.start_replay
-- Start a replay, unless the same request has an unfinished one.
--   $1 jsonb    the request
--   $2 jsonb    its plan
--   $3 integer  most copies a second
--   $4 bigint   id after which to search
--   $5 text     actor
--   $6 text     reason
-- Returns the replay's id.
SELECT outbox.start_replay($1::jsonb, $2::jsonb, $3::integer, $4::bigint, $5::text, $6::text) AS id
