-- outbox.was_purged
-- Report whether any purge has recorded a run, to a login that may not read the runs.
-- Returns was_purged.
SELECT was_purged FROM outbox.identity_history
