-- outbox.has_replays
-- Find out whether a replay was ever started.
-- Returns has_replays.
SELECT EXISTS (SELECT FROM outbox.replay) AS has_replays
