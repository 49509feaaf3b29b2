module shop

go 1.21

require github.com/jackc/pgx/v5 v5.3.1
