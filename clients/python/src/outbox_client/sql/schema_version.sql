-- Returns the schema's version. It fails if there is no outbox.
SELECT outbox.schema_version()::text
