-- Returns a setting's value, or null if there is no such setting.
SELECT pg_catalog.current_setting({name}, true)
