-- outbox.blocked_producers
-- Find the producers that wait for a lock of commit order. sql/schema/commit_order.sql explains the locks. Every login may read pg_locks.
-- Returns a row for each destination: n_producers and waited_seconds, the longest wait. The other columns describe the transaction that
-- causes that wait: pid, login and application_name, or else prepared_name; and open_seconds, if this login can see its age.
WITH RECURSIVE locks AS MATERIALIZED (
    SELECT * FROM pg_catalog.pg_locks WHERE locktype IN ('advisory', 'transactionid')
),
advisory AS MATERIALIZED (
    SELECT virtualtransaction AS transaction, pid, (classid::bigint << 32) | objid::bigint AS key, granted, waitstart
    FROM locks
    WHERE locktype = 'advisory' AND objsubid = 1
      AND database = (SELECT oid FROM pg_catalog.pg_database WHERE datname = current_database())
),
-- Each holds or wants the lock of a destination or of its gate. Turning commit order off ends no wait, so all destinations count.
producer AS MATERIALIZED (
    SELECT advisory.transaction, array_agg(state.name ORDER BY advisory.granted, state.name) AS destinations
    FROM outbox.destination AS state
    -- This is outbox.destination_key, which only the owner may call.
    CROSS JOIN hashtextextended(state.name COLLATE "C", 'outbox.message'::regclass::bigint) AS own (key)
    CROSS JOIN unnest(ARRAY[own.key, ~own.key]) AS either (key)
    JOIN advisory ON advisory.key = either.key
    GROUP BY advisory.transaction
),
-- A group's key can't be recognised. So this takes every wait between two producers of one destination.
wait AS MATERIALIZED (
    SELECT DISTINCT ON (wanted.transaction)
           wanted.transaction, wanted.waitstart, shared.destination, held.transaction AS holder, held.pid AS holder_pid
    FROM (advisory JOIN producer USING (transaction)) AS wanted
    JOIN (advisory JOIN producer USING (transaction)) AS held ON held.key = wanted.key AND held.transaction <> wanted.transaction
    JOIN unnest(wanted.destinations) WITH ORDINALITY AS shared (destination, position) ON shared.destination = ANY (held.destinations)
    WHERE wanted.waitstart IS NOT NULL AND NOT wanted.granted AND held.granted
    ORDER BY wanted.transaction, shared.position, held.pid NULLS FIRST
),
-- The holder may be waiting for another producer. The limit on the depth is for a deadlock that Postgres has not ended yet.
chain AS (
    (SELECT DISTINCT ON (destination)
            destination, count(*) OVER (PARTITION BY destination) AS n_producers, waitstart, holder, holder_pid, 1 AS depth
     FROM wait
     ORDER BY destination, waitstart)
    UNION ALL
    SELECT chain.destination, chain.n_producers, chain.waitstart, wait.holder, wait.holder_pid, chain.depth + 1
    FROM chain
    JOIN wait ON wait.transaction = chain.holder
    WHERE chain.depth < 100
)
SELECT DISTINCT ON (chain.destination)
       chain.destination, chain.n_producers,
       date_part('epoch', clock_timestamp() - chain.waitstart) AS waited_seconds,
       chain.holder_pid AS pid,
       session.usename::text AS login,
       nullif(session.application_name, '') AS application_name,
       prepared.gid AS prepared_name,
       coalesce(date_part('epoch', clock_timestamp() - coalesce(session.xact_start, prepared.prepared)),
                (SELECT oldest.age_seconds FROM outbox.oldest_transaction() AS oldest WHERE oldest.pid = chain.holder_pid)) AS open_seconds
FROM chain
LEFT JOIN pg_catalog.pg_stat_activity AS session ON session.pid = chain.holder_pid
LEFT JOIN (locks JOIN pg_catalog.pg_prepared_xacts AS prepared ON prepared.transaction = locks.transactionid AND locks.granted)
    ON locks.virtualtransaction = chain.holder
ORDER BY chain.destination, chain.depth DESC
