# shellcheck shell=bash
# The released commits, and how to unpack one. Sourced by the checks that compare with them.

# shellcheck source=tools/local/common.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../tools/local/common.sh"

# Oldest first.
releases=(43c47d34)

# A release builds in the project's target folder, and so reuses its compiled dependencies.
CARGO_TARGET_DIR=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-$checkout/target}")
export CARGO_TARGET_DIR

# .ci/run compiles with clippy, whose lints are only for today's code.
unset RUSTC_WORKSPACE_WRAPPER

require_commit() {
    if [[ $(git -C "$checkout" rev-parse --is-shallow-repository) == true ]]; then
        git -C "$checkout" fetch --quiet --unshallow || true # The next line reports what is still missing.
    fi
    git -C "$checkout" cat-file -e "$1^{commit}" 2>/dev/null ||
        fail "this clone lacks the released commit $1." "If the clone is shallow, run: git fetch --unshallow"
}

# For tests in other languages.
export_releases() {
    local commit
    for commit in "${releases[@]}"; do require_commit "$commit"; done
    export RELEASES=${releases[*]}
}

# unpack COMMIT FOLDER
unpack() {
    require_commit "$1"
    rm -rf "$2"
    mkdir -p "$2"
    git -C "$checkout" archive "$1" | tar --extract --directory "$2"
    cp "$checkout/Cargo.lock" "$2"
    # With the same version, cargo would take today's build of a crate for the release's.
    sed -i -E "s/^version = \"([^\"]*)\"/version = \"\1+$1\"/" "$2/Cargo.toml"
    # With other profiles, it would compile the dependencies again.
    sed -i '/^\[profile\./,$d' "$2/Cargo.toml"
    sed -n '/^\[profile\./,$p' "$checkout/Cargo.toml" >>"$2/Cargo.toml"
    # It would also do that without the features that today's workspace turns on in these crates.
    {
        printf '\n[target."cfg(unix)".dependencies]\n'
        grep -E '^(either|futures-executor|futures-io|tokio-stream) =' "$checkout/tests/sqlx/Cargo.toml"
    } >>"$2/functions/relay/Cargo.toml"
}
