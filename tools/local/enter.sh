# shellcheck shell=bash
# source tools/local/enter.sh NAME: points your shell at the servers that `make demo` has started.
#
# Each NAME has its own database NAME and its own queue NAME-orders, which this creates if they are missing. The destination
# `orders` leads to that queue. The clone's programs outbox and aws go on the PATH.

enter_local_servers() {
    local name=$2 clone own server known
    # This comes first, so that no command reaches another outbox after an error.
    # shellcheck disable=SC2046 # Each name is one word.
    unset DATABASE_URL AWS_PROFILE AWS_SESSION_TOKEN $(env | grep -Eo '^(OUTBOX_|AWS_ENDPOINT_URL)[A-Z0-9_]*')
    clone=$(cd "$(dirname "$1")/../.." >/dev/null && pwd) || return
    own=$clone/.local/own-addresses

    if ! printf '%s\n' "$name" | grep -Eqx '[a-z][a-z0-9_]{0,39}'; then
        echo "Give a name of lower-case letters, digits and underscores, as in: source $1 my_app" >&2
        return 1
    fi
    # make demo also takes the user's servers, which may have real data.
    if [[ $(sed -En 's/^(DATABASE_URL|AWS_ENDPOINT_URL)=//p' "$clone/.local/env" 2>/dev/null | grep -csxFf "$own") != 2 ]]; then
        echo "The clone has no servers of its own. Start them: $clone/tools/local/up --demo" >&2
        return 1
    fi

    set -a
    # shellcheck source=/dev/null
    source "$clone/.local/env"
    set +a
    server=$DATABASE_URL
    export DATABASE_URL=${server%/*}/$name ORDERS_QUEUE_URL=$AWS_ENDPOINT_URL/000000000000/$name-orders
    export OUTBOX_DESTINATIONS="{\"orders\": \"$ORDERS_QUEUE_URL\"}"
    export PATH="${CARGO_TARGET_DIR:-$clone/target}/debug:$PATH:$clone/.local/venv/bin${POSTGRES_BIN:+:$POSTGRES_BIN}"
    # Otherwise make up would take this address for the user's own server, and start none.
    grep -qxF "$DATABASE_URL" "$own" || printf '%s\n' "$DATABASE_URL" >>"$own"

    if ! known=$(psql "$server" -XAtc "SELECT 1 FROM pg_database WHERE datname = '$name'") ||
        ! curl -fsS --noproxy '*' -o /dev/null "$AWS_ENDPOINT_URL/?Action=CreateQueue&QueueName=$name-orders"; then
        echo "This needs psql, curl and the local servers. To start the servers, run: $clone/tools/local/up --demo" >&2
        return 1
    fi
    [[ -n $known ]] || psql "$server" -Xqc "CREATE DATABASE \"$name\""
}

enter_local_servers "${BASH_SOURCE[0]:-$0}" "${1:-}"
