-- Records a failed delivery, or forgets the failures of an ignored message. Returns 'true' if the message is finished or given up.
SELECT outbox.note_failure(
    $1::text, $2::text::uuid, $3::text::uuid, $4::text, $5::text, $6::text, $7::text::integer, $8::text::boolean, $9::text::uuid
)::text AS result
