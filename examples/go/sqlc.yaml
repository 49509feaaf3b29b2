version: "2"
sql:
  - engine: postgresql
    schema: migrations
    queries: query.sql
    gen:
      go:
        out: db
        sql_package: pgx/v5
        overrides: [{ db_type: uuid, go_type: string }]
