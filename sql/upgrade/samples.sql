-- Turns off planner statistics for the columns with users' text, and removes the samples that ANALYZE has taken of them. pg_stats shows
-- those to every login that has one of our roles, even without USAGE on the schema. It reads no message. A new install runs it too.
-- To run it by hand, as a superuser or the schema's owner:
--   psql -1 -f sql/upgrade/lock.sql -f sql/upgrade/samples.sql
DO $samples$
DECLARE
    messages   CONSTANT regclass := 'outbox.message';
    most_bytes CONSTANT bigint := 8 * 1024 * 1024; -- Of a table whose indexes may be rebuilt, which then takes some milliseconds.
    sampled    record;
    is_cleared boolean;
    stand_ins  text[];
    originals  text[];
    statement  text;
    checker    oid;
BEGIN
    -- This waits for an ANALYZE that is under way, and blocks no producer or relay.
    LOCK TABLE outbox.message, outbox.destination, outbox.audit, outbox.replay, outbox.relay_bookmark IN SHARE UPDATE EXCLUSIVE MODE;
    ALTER TABLE outbox.message ALTER payload SET STATISTICS 0, ALTER headers SET STATISTICS 0, ALTER last_error SET STATISTICS 0;

    FOR sampled IN
        SELECT listed.relation, n.nspname, c.relname, c.relhassubclass, a.attname, a.attnum,
               concat(format_type(a.atttypid, a.atttypmod), ' COLLATE ' || nullif(a.attcollation, 0)::regcollation) AS type_name,
               CASE a.attstorage WHEN 'p' THEN 'PLAIN' WHEN 'm' THEN 'MAIN' WHEN 'e' THEN 'EXTERNAL' ELSE 'EXTENDED' END AS storage,
               CASE a.attcompression WHEN 'l' THEN 'lz4' WHEN 'p' THEN 'pglz' ELSE 'default' END AS compression,
               row_security_active(c.oid) -- It hides the table from pg_stats.
               OR EXISTS (SELECT FROM pg_catalog.pg_stats AS s WHERE (s.schemaname, s.tablename, s.attname) = (n.nspname, c.relname, a.attname))
                   AS has_statistics,
               row_security_active(c.oid)
               OR EXISTS (SELECT FROM pg_catalog.pg_stats AS s
                          WHERE (s.schemaname, s.tablename, s.attname) = (n.nspname, c.relname, a.attname)
                            AND num_nonnulls(s.most_common_vals, s.histogram_bounds, s.most_common_elems) > 0) AS has_samples
        FROM (VALUES (messages, '{payload,headers,last_error,message_group,correlation_id,traceparent,tracestate}'::name[]),
                     ('outbox.destination', '{paused_by,pause_reason}'), ('outbox.audit', '{actor,selection,reason}'),
                     ('outbox.replay', '{request,plan}'), ('outbox.relay_bookmark', '{bounds}')) AS listed (relation, columns)
        JOIN pg_catalog.pg_class AS c ON c.oid = listed.relation
        JOIN pg_catalog.pg_namespace AS n ON n.oid = c.relnamespace
        JOIN pg_catalog.pg_attribute AS a ON a.attrelid = c.oid AND a.attname = ANY (listed.columns)
        ORDER BY c.oid, a.attnum
    LOOP
        is_cleared := true;
        IF NOT sampled.has_statistics THEN
            NULL;
        ELSIF has_table_privilege('pg_catalog.pg_statistic', 'DELETE') THEN
            DELETE FROM pg_catalog.pg_statistic WHERE starelid = sampled.relation AND staattnum = sampled.attnum;
        ELSIF current_setting('server_version_num')::integer >= 180000 THEN
            PERFORM pg_clear_attribute_stats(sampled.nspname::text, sampled.relname::text, sampled.attname::text, is_inherited)
            FROM unnest(ARRAY[false, true]) AS is_inherited;
        ELSE

        -- Before Postgres 18, an owner has one way: setting the column's type, even to the same one, drops its statistics. Postgres
        -- refuses that while a view, broken_rule or message_updated uses the column, so they are set aside. No other session sees that.
        BEGIN
            SELECT t.oid INTO checker FROM pg_catalog.pg_trigger AS t WHERE t.tgrelid = sampled.relation AND t.tgname = 'message_updated';
            IF sampled.relhassubclass OR (sampled.relation = messages OR pg_relation_size(sampled.relation) > most_bytes) AND EXISTS (
                SELECT FROM pg_catalog.pg_depend AS d
                WHERE (d.refclassid, d.refobjid, d.refobjsubid) = ('pg_class'::regclass, sampled.relation, sampled.attnum)
                  AND d.classid NOT IN ('pg_rewrite'::regclass, 'pg_proc'::regclass, 'pg_attrdef'::regclass)
                  AND (d.classid <> 'pg_trigger'::regclass OR d.objid IS DISTINCT FROM checker))
            THEN
                -- Postgres would scan the table for an index or a constraint.
                RAISE dependent_objects_still_exist USING MESSAGE = 'an index or another object uses the column';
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
                WHERE (d.refclassid, d.refobjid, d.refobjsubid) = ('pg_class'::regclass, sampled.relation, sampled.attnum));
            IF checker IS NOT NULL THEN
                originals := originals || ARRAY[pg_get_triggerdef(checker), 'ALTER TABLE outbox.message ENABLE ALWAYS TRIGGER message_updated'];
                DROP TRIGGER message_updated ON outbox.message;
            END IF;

            IF sampled.relation = messages THEN
                stand_ins := stand_ins || ARRAY['CREATE OR REPLACE FUNCTION outbox.broken_rule(m outbox.message) RETURNS text LANGUAGE sql RETURN NULL::text'];
                originals := pg_get_functiondef('outbox.broken_rule'::regproc) || originals;
            END IF;

            FOREACH statement IN ARRAY stand_ins || ARRAY[
                format('ALTER TABLE %s ALTER %I TYPE %s', sampled.relation, sampled.attname, sampled.type_name),
                format('ALTER TABLE %s ALTER %I SET STORAGE %s', sampled.relation, sampled.attname, sampled.storage),
                format('ALTER TABLE %s ALTER %I SET COMPRESSION %s', sampled.relation, sampled.attname, sampled.compression)
            ] || originals LOOP
                EXECUTE statement;
            END LOOP;
        EXCEPTION WHEN dependent_objects_still_exist OR feature_not_supported OR syntax_error_or_access_rule_violation THEN
            is_cleared := NOT sampled.has_samples; -- A column of NULLs has statistics, but no samples.
            IF NOT is_cleared THEN
                RAISE WARNING USING MESSAGE = format('pg_stats keeps its samples of %s.%s: %s', sampled.relname, sampled.attname, SQLERRM),
                    HINT = 'See docs/reference/schema.md#planner-statistics.';
            END IF;
        END;
        END IF;

        -- Without statistics, the old samples would stay for good. With them, an erasure's ANALYZE replaces the samples.
        IF is_cleared THEN
            EXECUTE format('ALTER TABLE %s ALTER %I SET STATISTICS 0', sampled.relation, sampled.attname);
        END IF;
    END LOOP;
END
$samples$;
