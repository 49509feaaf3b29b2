# shellcheck shell=bash
# Builds the Rust examples. Sourced by check.

rust_target=$(realpath --canonicalize-missing "${target:?}")

# --test gives dependencies the features of make build.
build_rust() {
    cargo build --manifest-path "${checkout:?}/Cargo.toml" --workspace --locked --target-dir "$rust_target" \
        --features producer-sqlx/sqlx,producer-diesel/diesel,sqlx-tests/sqlx --bin 'producer-*' --test drivers
}
