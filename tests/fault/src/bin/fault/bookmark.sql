-- Switches the notes off if $1, or else on, as prepare_bookmark does. Returns no row if a relay was quicker.
SELECT setval('outbox.late_below', CASE WHEN is_in_use THEN 0 ELSE last_id END)
FROM outbox.bookmark_state, pg_sequence_last_value(pg_get_serial_sequence('outbox.message', 'id')) AS last_id
WHERE is_in_use = $1 AND last_id > 0 AND NOT EXISTS (SELECT FROM outbox.relay_bookmark)
