-- outbox.bench_round_trip
-- Do nothing, so that a round trip can be timed.
-- Returns one.
SELECT 1 AS one
