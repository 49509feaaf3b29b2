# shellcheck shell=bash
# Follows an order through an example application, a real relay and real queues. Sourced by the checks of go and spring-boot.
# It needs `outbox` on the PATH, and the variables of .local/env.
#
# The check defines two functions. Both start in the same empty folder, and see the variables that this file exports.
#   migrate [--from 22]         Writes the outbox's migration. Either this function or the application applies it, at DIRECT_URL.
#   shop ORDER CUSTOMER CENTS   Starts the application with `exec`. It enqueues JSON for `orders` and bytes for `receipts`, wakes
#                               the relay, and consumes both queues into the tables invoice and receipt until it gets SIGTERM.

e2e_migrations=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../sql/migrations" && pwd)
e2e_order=(6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d "Zoë \"½\" O'Neill" 1250)

# end_to_end RECEIPT_IN_HEX. Don't call it in a condition, because that turns errexit off.
end_to_end() {
    (POOLED='' e2e_run "$1" 0)
    echo "ok: a new install, with direct connections"
    (POOLED=1 e2e_run "$1" 22)
    echo "ok: an upgrade from schema 22, through PgBouncer"
}

# e2e_run RECEIPT_IN_HEX SCHEMA_VERSION, in a subshell.
e2e_run() {
    set -euo pipefail
    unset -v "${!OUTBOX_@}" AWS_PROFILE AWS_ENDPOINT_URL_SQS
    export AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY=test AWS_REGION=us-east-1 AWS_EC2_METADATA_DISABLED=true
    export NO_PROXY=127.0.0.1,${NO_PROXY:-} no_proxy=127.0.0.1,${no_proxy:-}
    export DB_NAME=example_${BASHPID}_$RANDOM
    : "${AWS_ENDPOINT_URL:?run: set -a; source .local/env}"
    e2e_server=${DATABASE_URL:?} e2e_work=$(mktemp -d) e2e_pids=()
    trap e2e_clean_up EXIT

    e2e_create_database "$2"
    e2e_create_queues
    [[ -z $POOLED ]] || e2e_start_pooler
    export DATABASE_URL=postgres://$DB_USER:$DB_PASSWORD@$DB_ADDRESS/$DB_NAME

    cd "$(mktemp -d -p "$e2e_work")"
    if (($2 == 0)); then (migrate); else (migrate --from "$2"); fi
    shop "${e2e_order[@]}" >"$e2e_work/shop.log" 2>&1 &
    e2e_pids+=($!)
    e2e_await "a wake" e2e_queue_is busy "$OUTBOX_WAKE_QUEUE_URL"
    e2e_outbox migrate --check

    e2e_deliver
    for destination in orders receipts; do
        e2e_outbox replay --destination "$destination" --since 1h --ids same --reason "a duplicate" --yes
    done
    e2e_deliver

    e2e_expect "4 2" "SELECT count(*), count(DISTINCT coalesce(sent_as, message_id)) FROM outbox.message WHERE dispatched_at IS NOT NULL"
    e2e_expect "${e2e_order[*]}" "SELECT order_id, customer, cents FROM invoice"
    e2e_expect "$1" "SELECT encode(content, 'hex') FROM receipt"
    [[ -z $POOLED ]] || grep -q "login attempt: db=$DB_NAME" "$e2e_work/pgbouncer.log" || e2e_fail "the application did not use PgBouncer"
}

# The queues are empty once the application has acknowledged every message.
e2e_deliver() {
    e2e_outbox relay --until-drained
    e2e_await "the order to be consumed" e2e_queue_is empty "$ORDERS_QUEUE_URL"
    e2e_await "the receipt to be consumed" e2e_queue_is empty "$RECEIPTS_QUEUE_URL"
}

# --- Set-up ---------------------------------------------------------------------------------------

e2e_create_database() {
    local version
    [[ $e2e_server =~ ://([^:]+):([^@]+)@([^/]+)/ ]] || e2e_fail "DATABASE_URL is not of the form postgres://USER:PASSWORD@HOST:PORT/NAME"
    export DB_USER=${BASH_REMATCH[1]} DB_PASSWORD=${BASH_REMATCH[2]} DIRECT_ADDRESS=${BASH_REMATCH[3]}
    export DB_ADDRESS=$DIRECT_ADDRESS DIRECT_URL=${e2e_server%/*}/$DB_NAME

    e2e_sql "$e2e_server" --command "CREATE DATABASE $DB_NAME"
    for ((version = 1; version <= $1; version++)); do
        e2e_sql "$DIRECT_URL" -1 --command 'SET client_min_messages = warning' --file "$e2e_migrations/V${version}__"*.sql >/dev/null
    done
}

e2e_create_queues() {
    local queue prefix=$AWS_ENDPOINT_URL/000000000000/$DB_NAME
    for queue in orders receipts wake; do
        e2e_sqs "CreateQueue&QueueName=$DB_NAME-$queue" >/dev/null
    done
    export ORDERS_QUEUE_URL=$prefix-orders RECEIPTS_QUEUE_URL=$prefix-receipts OUTBOX_WAKE_QUEUE_URL=$prefix-wake
}

# It resets the session after each transaction, so anything that relies on session state fails every time.
e2e_start_pooler() {
    local port as_user=()
    port=$(python3 -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])')
    cat >"$e2e_work/pgbouncer.ini" <<INI
[databases]
$DB_NAME = host=${DIRECT_ADDRESS%:*} port=${DIRECT_ADDRESS##*:}
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = $port
unix_socket_dir =
auth_type = scram-sha-256
auth_file = $e2e_work/users
pool_mode = transaction
server_reset_query_always = 1
ignore_startup_parameters = extra_float_digits
INI
    echo "\"$DB_USER\" \"$DB_PASSWORD\"" >"$e2e_work/users"
    if ((EUID == 0)); then # PgBouncer doesn't run as root.
        as_user=(--user nobody)
        chown -R nobody "$e2e_work"
    fi

    "${PGBOUNCER:?}" "${as_user[@]}" "$e2e_work/pgbouncer.ini" >"$e2e_work/pgbouncer.log" 2>&1 &
    e2e_pids+=($!)
    e2e_await PgBouncer grep -qs "process up" "$e2e_work/pgbouncer.log"
    DB_ADDRESS=127.0.0.1:$port
}

e2e_clean_up() {
    local status=$? queue
    set +e
    ((status == 0)) || tail -v -n 40 "$e2e_work"/*.log | cut -c -300 >&2
    kill "${e2e_pids[@]}" 2>/dev/null
    wait

    e2e_sql "$e2e_server" --command "DROP DATABASE IF EXISTS $DB_NAME WITH (FORCE)"
    for queue in orders receipts wake; do
        e2e_sqs "DeleteQueue&QueueUrl=$AWS_ENDPOINT_URL/000000000000/$DB_NAME-$queue" >/dev/null
    done
    rm -rf "$e2e_work"
    exit "$status"
}

# --- Clients and assertions -----------------------------------------------------------------------

e2e_sql() { psql --no-psqlrc --quiet --no-align --tuples-only --field-separator ' ' --set ON_ERROR_STOP=1 --dbname "$@"; }

e2e_sqs() { curl --silent --show-error --fail --max-time 30 "$AWS_ENDPOINT_URL/?Action=$1"; }

e2e_outbox() {
    env -u OUTBOX_WAKE_QUEUE_URL OUTBOX_DATABASE_URL="$DIRECT_URL" \
        OUTBOX_DESTINATIONS="{\"orders\": \"$ORDERS_QUEUE_URL\", \"receipts\": \"$RECEIPTS_QUEUE_URL\"}" \
        outbox "$@" >>"$e2e_work/outbox.log" 2>&1
}

# e2e_queue_is empty|busy URL: a message counts until it is deleted.
e2e_queue_is() {
    local counts name=ApproximateNumberOfMessages
    counts=$(e2e_sqs "GetQueueAttributes&QueueUrl=$2&AttributeName.1=$name&AttributeName.2=${name}NotVisible") || return
    case $1 in
        empty) [[ $counts == *'<Value>0<'*'<Value>0<'* ]] ;;
        busy) [[ $counts == *'<Value>'[1-9]* ]] ;;
    esac
}

# e2e_await WHAT COMMAND...
e2e_await() {
    local deadline=$((SECONDS + 300))
    until "${@:2}"; do
        kill -0 "${e2e_pids[-1]}" 2>/dev/null || e2e_fail "the process ended during the wait for $1"
        ((SECONDS < deadline)) || e2e_fail "timed out waiting for $1"
        sleep 1
    done
}

# e2e_expect ROWS QUERY
e2e_expect() {
    local rows
    rows=$(e2e_sql "$DIRECT_URL" --command "$2")
    [[ $rows == "$1" ]] || e2e_fail "$2: expected '$1', got '$rows'"
}

e2e_fail() {
    echo "FAILED: $1" >&2
    exit 1
}
