-- Turns off planner statistics for the columns that an erasure clears, and removes the samples that ANALYZE has taken of them.
-- It reads no message. To run it by hand, as the schema's owner:
--   psql -1 -f sql/upgrade/lock.sql -f sql/upgrade/samples.sql
DO $samples$
DECLARE
    messages  CONSTANT regclass := 'outbox.message';
    sampled   record;
    stand_ins text[];
    originals text[];
    statement text;
    checker   oid;
BEGIN
    ALTER TABLE outbox.message ALTER payload SET STATISTICS 0, ALTER headers SET STATISTICS 0, ALTER last_error SET STATISTICS 0;

    FOR sampled IN
        SELECT n.nspname, c.relhassubclass, a.attname, a.attnum, format_type(a.atttypid, a.atttypmod) AS type_name,
               CASE a.attstorage WHEN 'p' THEN 'PLAIN' WHEN 'm' THEN 'MAIN' WHEN 'e' THEN 'EXTERNAL' ELSE 'EXTENDED' END AS storage,
               CASE a.attcompression WHEN 'l' THEN 'lz4' WHEN 'p' THEN 'pglz' ELSE 'default' END AS compression
        FROM pg_catalog.pg_class AS c
        JOIN pg_catalog.pg_namespace AS n ON n.oid = c.relnamespace
        JOIN pg_catalog.pg_attribute AS a ON a.attrelid = c.oid AND a.attname IN ('payload', 'headers', 'last_error')
        WHERE c.oid = messages
          AND (row_security_active(messages) -- It hides the table from pg_stats.
               OR EXISTS (SELECT FROM pg_catalog.pg_stats AS s WHERE (s.schemaname, s.tablename, s.attname) = (n.nspname, c.relname, a.attname)))
    LOOP
        IF has_table_privilege('pg_catalog.pg_statistic', 'DELETE') THEN
            DELETE FROM pg_catalog.pg_statistic WHERE starelid = messages AND staattnum = sampled.attnum;
            CONTINUE;
        ELSIF current_setting('server_version_num')::integer >= 180000 THEN
            PERFORM pg_clear_attribute_stats(sampled.nspname::text, 'message', sampled.attname::text, false);
            CONTINUE;
        END IF;

        -- Before Postgres 18, an owner has one way: setting the column's type, even to the same one, drops its statistics. Postgres
        -- refuses that while a view, broken_rule or message_updated uses the column, so they are set aside. No other session sees that.
        BEGIN
            SELECT t.oid INTO checker FROM pg_catalog.pg_trigger AS t WHERE t.tgrelid = messages AND t.tgname = 'message_updated';
            IF sampled.relhassubclass OR EXISTS (
                SELECT FROM pg_catalog.pg_depend AS d
                WHERE (d.refclassid, d.refobjid, d.refobjsubid) = ('pg_class'::regclass, messages, sampled.attnum)
                  AND d.classid NOT IN ('pg_rewrite'::regclass, 'pg_proc'::regclass, 'pg_attrdef'::regclass)
                  AND (d.classid <> 'pg_trigger'::regclass OR d.objid IS DISTINCT FROM checker))
            THEN
                -- Postgres would scan the table for an index or a constraint.
                RAISE dependent_objects_still_exist USING MESSAGE = 'an object of your own uses the column';
            END IF;

            SELECT array_agg(head || 'SELECT ' || empty.columns), array_agg(head || pg_get_viewdef(v.oid)) INTO stand_ins, originals
            FROM pg_catalog.pg_class AS v
            CROSS JOIN format('CREATE OR REPLACE VIEW %s %s AS ', v.oid::regclass, 'WITH (' || array_to_string(v.reloptions, ', ') || ')') AS head
            CROSS JOIN LATERAL (
                SELECT string_agg(format('CAST(NULL AS %s) %s AS %I', format_type(a.atttypid, a.atttypmod),
                                         'COLLATE ' || nullif(a.attcollation, 0)::regcollation, a.attname), ', ' ORDER BY a.attnum) AS columns
                FROM pg_catalog.pg_attribute AS a
                WHERE a.attrelid = v.oid
            ) AS empty
            WHERE v.relkind = 'v' AND v.oid IN (
                SELECT r.ev_class
                FROM pg_catalog.pg_rewrite AS r
                JOIN pg_catalog.pg_depend AS d ON (d.classid, d.objid) = (r.tableoid, r.oid)
                WHERE (d.refclassid, d.refobjid, d.refobjsubid) = ('pg_class'::regclass, messages, sampled.attnum));
            IF checker IS NOT NULL THEN
                originals := originals || ARRAY[pg_get_triggerdef(checker), 'ALTER TABLE outbox.message ENABLE ALWAYS TRIGGER message_updated'];
                DROP TRIGGER message_updated ON outbox.message;
            END IF;

            FOREACH statement IN ARRAY stand_ins || ARRAY[
                'CREATE OR REPLACE FUNCTION outbox.broken_rule(m outbox.message) RETURNS text LANGUAGE sql RETURN NULL::text',
                format('ALTER TABLE %s ALTER %I TYPE %s', messages, sampled.attname, sampled.type_name),
                format('ALTER TABLE %s ALTER %I SET STORAGE %s', messages, sampled.attname, sampled.storage),
                format('ALTER TABLE %s ALTER %I SET COMPRESSION %s', messages, sampled.attname, sampled.compression),
                pg_get_functiondef('outbox.broken_rule'::regproc)
            ] || originals LOOP
                EXECUTE statement;
            END LOOP;
        EXCEPTION WHEN dependent_objects_still_exist OR feature_not_supported OR syntax_error_or_access_rule_violation THEN
            RAISE WARNING USING MESSAGE = format('pg_stats keeps its samples of the column %s: %s', sampled.attname, SQLERRM),
                HINT = 'See docs/reference/schema.md#planner-statistics.';
        END;
    END LOOP;
END
$samples$;
