# shellcheck shell=bash
# Runs before each block that a test pastes. It restores the variables and functions of the earlier blocks, and saves them at the end.

# There is no terminal, so --yes answers the question.
outbox() {
    local word yes=()
    for word; do
        case $word in
        redrive | discard | replay | erase) yes=(--yes) ;;
        --dry-run | --list | --yes) yes=() && break ;;
        esac
    done
    command outbox "$@" "${yes[@]}"
}

_save_state() {
    for _name in $(compgen -v); do
        [[ $_name =~ ^(_|BASH|FUNCNAME$|PIPESTATUS$) || $_own_variables == *$'\n'$_name$'\n'* ]] || declare -p "$_name"
    done
    declare -p HOSTNAME # Bash has its own, but the test sets the operator's.
    declare -f
}

_state=$PWD/.state
_own_variables=$'\n'$(compgen -v)$'\n'
# shellcheck source=/dev/null
source "$_state"
trap '_save_state >"$_state"' EXIT
