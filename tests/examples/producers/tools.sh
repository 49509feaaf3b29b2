# shellcheck shell=bash
# What the examples are compiled with and run on. Sourced by check.

target=${CARGO_TARGET_DIR:-$checkout/target}
built=$state/producers-built

install_tools() {
    command -v npm >/dev/null || fail "npm is not installed. Install Node 20.19 or newer."
    take_lock
    mkdir -p "$built"
    ensure_programs
    cat python/requirements.txt "$tests/check-requirements.txt" >"$state/producers-requirements.txt"
    ensure_venv producers "$state/producers" "$state/producers-requirements.txt"
    ensure_node_modules
    exec 9>&-
}

ensure_programs() {
    local packages=()
    command -v psql >/dev/null || packages+=(postgresql-client)
    command -v curl >/dev/null || packages+=(curl)
    ((${#packages[@]} > 0)) || return 0
    if ((EUID == 0)) && command -v apt-get >/dev/null; then
        say "The distribution's ${packages[*]}: installing (once)."
        patiently producers-install "Installing ${packages[*]}" apt_get "${packages[@]}" && return
        show_tail "$logs/producers-install.log"
    fi
    fail "these programs are missing, by the names of Debian's packages: ${packages[*]}" \
        "Install them (Debian, Ubuntu: apt-get install ${packages[*]})."
}

apt_get() {
    export DEBIAN_FRONTEND=noninteractive
    apt-get update && apt-get install --yes --no-install-recommends "$@"
}

# Anew only if the lock file has changed, which npm ci does not look at.
ensure_node_modules() {
    local stamp
    # A lock file that names a registry would ask all others to use the one of whoever wrote it.
    ! grep -q '"resolved"' typescript/package-lock.json ||
        fail "typescript/package-lock.json names a registry. Make it anew: npm install, with typescript/.npmrc as it is."
    stamp=$(cksum <typescript/package-lock.json)
    [[ $(cat typescript/node_modules/.stamp 2>/dev/null) != "$stamp" ]] || return 0
    say "TypeScript: installing into examples/producers/typescript/node_modules (once)."
    if ! patiently producers-npm "Installing pg and Prisma" npm ci --prefix typescript --no-audit --no-fund; then
        show_tail "$logs/producers-npm.log"
        fail "the npm packages could not be installed. Does this machine reach the npm registry?"
    fi
    printf '%s' "$stamp" >typescript/node_modules/.stamp
}

# What is built already costs a few seconds.
build() {
    built_by cargo build_rust
    built_by tsc build_typescript
}

# built_by COMPILER FUNCTION
built_by() {
    patiently "producers-$1" "Building the examples with $1" "$2" && return
    show_tail "$logs/producers-$1.log"
    fail "the examples do not pass $1."
}

lint() {
    built_by tsc build_typescript
}

# Prisma fetches an engine for migrations even to generate the client, which uses none, unless it is told where one is.
build_typescript() (
    cd typescript &&
        "$checkout/clients/typescript/install-into" . &&
        PRISMA_SCHEMA_ENGINE_BINARY=/bin/true CHECKPOINT_DISABLE=1 npx prisma generate --schema schema.prisma &&
        npx tsc
)
