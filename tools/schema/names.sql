-- Prints sql/upgrade/names.sql. It runs after the migrations, with the names that note_names.sql has noted after each.
WITH kept AS (
    SELECT kind, name, min(version) AS since FROM noted GROUP BY kind, name HAVING max(version) = outbox.schema_version()
), needed AS (
    SELECT k.*, (row_number() OVER (PARTITION BY k.since, k.kind ORDER BY k.name COLLATE "C") - 1) / 5 AS line
    FROM kept AS k
    -- A table's name stands for its first columns. From version 16 on, Postgres picks a free name for a primary key.
    WHERE NOT (k.kind = 'column' AND ('table', split_part(k.name, '.', 1), k.since) IN (SELECT kind, name, since FROM kept))
      AND NOT (k.name LIKE '%\_pkey' AND k.since >= 16)
), lines AS (
    SELECT since, kind, line, format('        [%s, "%s", %s]', since, kind, jsonb_agg(name ORDER BY name COLLATE "C")) AS text
    FROM needed
    GROUP BY since, kind, line
)
SELECT E'    -- The names that the outbox uses, by the first version that has them. `make schema` writes this list.\n'
       || E'    own_names CONSTANT jsonb := ''[\n' || string_agg(text, E',\n' ORDER BY since, kind, line) || E'\n    ]'';'
FROM lines;
