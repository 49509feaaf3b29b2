-- Returns the row's id.
SELECT outbox.enqueue_strict($1::text, $2::text, $3::text, $4::text, $5::text::uuid, $6::text::jsonb, $7::text::timestamptz,
                             $8::text, $9::text, $10::text, $11::text)::text AS result
