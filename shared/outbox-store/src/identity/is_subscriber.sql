-- outbox.is_subscriber
-- Find out whether a logical subscription fills this outbox.
-- Returns is_subscriber.
SELECT EXISTS (SELECT FROM pg_catalog.pg_subscription_rel WHERE srrelid = 'outbox.message'::regclass) AS is_subscriber
