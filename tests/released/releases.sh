# shellcheck shell=bash
# The last release, and how to unpack it. Sourced by the checks that compare with it.

# shellcheck source=tools/local/common.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../tools/local/common.sh"

last_release=a6628771

CARGO_TARGET_DIR=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-$checkout/target}")
export CARGO_TARGET_DIR

require_last_release() {
    if [[ $(git -C "$checkout" rev-parse --is-shallow-repository) == true ]]; then
        git -C "$checkout" fetch --quiet --unshallow || true # The next line reports what is still missing.
    fi
    git -C "$checkout" cat-file -e "$last_release^{commit}" 2>/dev/null ||
        fail "this clone lacks the released commit $last_release." "If the clone is shallow, run: git fetch --unshallow"
}

# For tests in other languages.
export_last_release() {
    require_last_release
    export LAST_RELEASE=$last_release
}

# unpack_last_release FOLDER [PATH...]
unpack_last_release() {
    require_last_release
    mkdir -p "$1"
    git -C "$checkout" archive "$last_release" "${@:2}" | tar --extract --directory "$1"
}

# build_beside_today CARGO_ARGUMENT...: builds in a copy of the workspace, with the dependencies that make build has compiled.
# --workspace and --examples give them the same features. .ci/run compiles with clippy, whose lints are only for today's code.
build_beside_today() { env -u RUSTC_WORKSPACE_WRAPPER cargo build --workspace --examples "$@"; }
