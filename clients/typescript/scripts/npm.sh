# shellcheck shell=bash
# Sourced by this package's scripts.

package=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd -P)
checkout=$(cd "$package/../.." && pwd -P)

# Several checks use this folder at the same time, so only one of them installs or compiles in it.
locked() { (lock 9 && "$@" 9<&-) 9<"$package/package.json"; }

# lock DESCRIPTOR. macOS has no program flock.
lock() {
    if hash flock 2>/dev/null; then flock "$1"; else python3 -c "import fcntl; fcntl.flock($1, fcntl.LOCK_EX)"; fi
}

# install_dependencies FOLDER: runs npm ci, unless the lock file is unchanged.
# With NODE_ENV=production, npm would leave out the compiler.
install_dependencies() {
    local stamp
    if grep --quiet '"resolved"' "$1/package-lock.json"; then
        echo "$1/package-lock.json names a registry. Write it again with npm install, and keep .npmrc as it is." >&2
        return 1
    fi
    stamp=$(cksum <"$1/package-lock.json")
    [[ $(cat "$1/node_modules/.stamp" 2>/dev/null) != "$stamp" ]] || return 0
    (cd "$1" && npm ci --include=dev --ignore-scripts --prefer-offline --no-audit --no-fund --loglevel error >&2) &&
        printf '%s' "$stamp" >"$1/node_modules/.stamp"
}

# Puts the program outbox on the PATH.
use_programs() {
    local programs
    programs=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-$checkout/target}/debug")
    [[ -x $programs/outbox ]] || { echo "$programs/outbox is missing. Run: cargo build --workspace --all-targets" >&2 && return 1; }
    PATH=$programs:$PATH
}

# Compiles the tests with the pinned libraries.
prepare_tests() {
    install_dependencies "$package/test"
    compile_tests "$package/test"
}

# compile_tests FOLDER: installs the packed package there, compiles the tests, and sets their environment.
compile_tests() {
    [[ -n ${DATABASE_URL:-} && -n ${AWS_ENDPOINT_URL:-} ]] || { set -a && source_local_env && set +a; }
    unset -v "${!OUTBOX_@}" AWS_PROFILE
    export AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY=test AWS_REGION=us-east-1 AWS_EC2_METADATA_DISABLED=true
    export NO_PROXY=127.0.0.1,${NO_PROXY:-} no_proxy=127.0.0.1,${no_proxy:-}
    # Prisma downloads its migration engine even to generate a client, unless it is told where one is.
    export PRISMA_SCHEMA_ENGINE_BINARY=/bin/true CHECKPOINT_DISABLE=1
    PATH=$1/node_modules/.bin:$package/node_modules/.bin:$PATH
    "$package/install-into" "$1"
    cd "$1" || return
    prisma generate --schema schema.prisma >/dev/null
    rm -rf dist
    tsc
}

run_tests() { node --test --test-concurrency 2 --test-timeout 900000 --test-reporter spec "$@"; }

# shellcheck disable=SC1091 # make up writes the file.
source_local_env() { source "$checkout/.local/env"; }
