-- The same as enqueue.sql, for a payload in base64.
SELECT outbox.enqueue_strict($1::text, $2::text, decode($3::text, 'base64'), $4::text, $5::text::uuid, $6::text::jsonb,
                             $7::text::timestamptz, $8::text, $9::text, $10::text, $11::text)::text AS result
