-- What the function bounds returns where there is no bookmark: the start of each index. small.rs puts this in place of its call.
(SELECT DISTINCT name AS destination, bigint '-9223372036854775808' AS fresh_from, timestamptz '-infinity' AS scheduled_from,
        timestamptz '-infinity' AS since_from, jsonb '{}' AS groups, bigint '-9223372036854775808' AS unlisted_from
 FROM unnest({names}) AS name)
