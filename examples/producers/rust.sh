# shellcheck shell=bash
# Builds the Rust examples. Sourced by check.
#
# A plain `cargo build` in rust/ would spend minutes compiling the AWS SDK again, because sqlx and Diesel change the features of its
# dependencies. So this builds a copy whose crate `shop` links the libraries of the project's own build.

build_rust() {
    local copy=${built:?}/rust
    # Those libraries use the project's build of Tokio, which needs its own runtime.
    local runtime='std::mem::forget(Box::leak(Box::new(tokio::runtime::Runtime::new().unwrap())).enter());'
    cargo fmt --manifest-path rust/Cargo.toml --all --check &&
        cargo tree --manifest-path rust/Cargo.toml --locked >/dev/null &&
        rm -rf "$copy" && tar --create --exclude target rust | tar --extract --touch --directory "$built" &&
        sed -i -E -e '/^(aws-config|outbox-wake) /d' -e "s#(\.\./)+shared#${checkout:?}/shared#" "$copy"/*/Cargo.toml &&
        sed -i "s/fn start() {/& $runtime/" "$copy/shop/src/wake.rs" &&
        project_libraries >"$copy/rustc-wrapper.args" &&
        rustc_wrapper >"$copy/rustc-wrapper" && chmod +x "$copy/rustc-wrapper" &&
        cargo_in_copy build
}

# The tests of the crates' feature sqlx. With --package, the dependencies would get other features and compile again.
test_sqlx() {
    PATH=$(realpath "${target:?}/debug"):$PATH cargo_in_copy test --quiet --test drivers && cargo_in_copy test --quiet --doc --exclude shop
}

cargo_in_copy() {
    RUSTC_WRAPPER=$built/rust/rustc-wrapper CARGO_TARGET_DIR=$target CHECKOUT=$checkout \
        cargo "$@" --workspace --manifest-path "$built/rust/Cargo.toml"
}

# Prints arguments for rustc. make examples has already run this build, so it only lists the files.
project_libraries() {
    cargo build --manifest-path "$checkout/Cargo.toml" --workspace --all-targets --message-format json-render-diagnostics |
        sed -n -E 's#.*"([^"]*/deps/lib(aws_config|outbox_wake|tokio)-[0-9a-f]+)\.(rlib|rmeta)".*#--extern=\2=\1.rlib#p'
}

# make lint never sees the feature sqlx, so clippy compiles that code here.
rustc_wrapper() {
    cat <<'END'
#!/bin/sh
case $CARGO_PKG_NAME in
    shop) exec "$@" "@$0.args" ;;
    outbox-producer | outbox-consumer | sqlx-tests) exec clippy-driver "$@" --deny warnings ;;
esac
exec "$@"
END
}
