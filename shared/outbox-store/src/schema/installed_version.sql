-- outbox.installed_version
-- Read the number of the latest migration in a schema that was renamed or copied.
-- Returns version.
SELECT outbox.installed_version() AS version
