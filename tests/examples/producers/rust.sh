# shellcheck shell=bash
# Builds, lints and tests the Rust examples. Sourced by check.

# In the project's own folder, the examples reuse each dependency that has the same version and features.
rust_target=$(realpath --canonicalize-missing "${target:?}")

build_rust() { in_examples build; }

lint_rust() {
    cargo fmt --manifest-path rust/Cargo.toml --all --check && in_examples clippy --all-targets -- --deny warnings
}

# The tests of the crates' feature sqlx.
test_sqlx() { PATH=$(realpath "$target/debug"):$PATH in_examples test --quiet; }

# in_examples COMMAND [ARGUMENT...]
in_examples() {
    cargo "$1" --manifest-path rust/Cargo.toml --workspace --locked --target-dir "$rust_target" "${@:2}"
}
