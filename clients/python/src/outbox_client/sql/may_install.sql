-- Returns yes if the login may create a schema, or else no.
SELECT CASE WHEN pg_catalog.has_database_privilege(pg_catalog.current_database(), 'CREATE') THEN 'yes' ELSE 'no' END
