-- Runs before migration 16, which fires a trigger of version 15 for each payload that it moves. In a schema that was renamed or
-- copied, that trigger would delete the original's payload with the same id. This points it at its own table.
DO $own_payloads$
DECLARE
    definition CONSTANT text := pg_get_functiondef(to_regprocedure('outbox.after_change()'));
    named      CONSTANT text := substring(definition, '(?n)DELETE FROM (.*[.]payload) WHERE');
BEGIN
    IF parse_ident(named) <> parse_ident('outbox.payload') THEN
        EXECUTE replace(definition, 'DELETE FROM ' || named, 'DELETE FROM outbox.payload');
    END IF;
END
$own_payloads$;
