# shellcheck shell=bash
# What the examples are compiled with and run on. Sourced by check.

target=${CARGO_TARGET_DIR:-$checkout/target}

install_tools() {
    take_lock
    ensure_programs
    ensure_venv producers "$state/producers" "$tests/requirements.txt"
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

# built_by COMPILER FUNCTION
built_by() {
    patiently "producers-$1" "Building the examples with $1" "$2" && return
    show_tail "$logs/producers-$1.log"
    fail "the examples do not pass $1."
}
