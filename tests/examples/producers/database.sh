# shellcheck shell=bash
# A fresh database with an outbox and the shop's table, and a login with no more rights than a producer needs. Sourced by check.

# The name of the database, and of the login.
database=producers_$$_$RANDOM

# Sets owner_url and shop_url.
make_database() {
    local password
    password=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')
    owner_url=$DATABASE_URL
    trap drop_database EXIT
    owner --command "CREATE DATABASE $database" || fail "DATABASE_URL does not lead to a server that lets us make a database."
    owner_url=$(address_of "$database")
    shop_url=$(address_of "$database" "$database:$password")
    # Before there is a schema that may be named after its owner, where an unqualified table would go.
    owner --file schema.sql
    OUTBOX_DATABASE_URL=$owner_url "$target/debug/outbox" migrate >/dev/null
    owner --command "CREATE ROLE $database LOGIN PASSWORD '$password' IN ROLE outbox_producer" \
        --command "GRANT USAGE ON SCHEMA outbox TO $database" \
        --command "GRANT SELECT, INSERT, UPDATE ON shop_order TO $database"
}

# Roles belong to the cluster, and would outlive the database.
drop_database() {
    owner_url=$DATABASE_URL
    owner --command "DROP DATABASE IF EXISTS $database WITH (FORCE)" --command "DROP ROLE IF EXISTS $database" 2>&1 |
        grep -v ' NOTICE: ' || true
}

# address_of DATABASE [USER:PASSWORD]: DATABASE_URL, but for these.
address_of() {
    [[ $DATABASE_URL =~ ^(postgres(ql)?://)(([^@/]*)@)?([^/]*)/[^?]*(\?.*)?$ ]] ||
        fail "DATABASE_URL is not of the form postgres://USER:PASSWORD@HOST:PORT/NAME."
    printf '%s' "${BASH_REMATCH[1]}${2:-${BASH_REMATCH[4]}}@${BASH_REMATCH[5]}/$1${BASH_REMATCH[6]}"
}

owner() {
    psql "$owner_url" --no-psqlrc --quiet --no-align --tuples-only --set ON_ERROR_STOP=1 "$@"
}
