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
        RUSTC_WORKSPACE_WRAPPER=$copy/rustc-wrapper CARGO_TARGET_DIR=${target:?} cargo build --manifest-path "$copy/Cargo.toml"
}

# Prints arguments for rustc. make examples has already run this build, so it only lists the files.
project_libraries() {
    cargo build --manifest-path "$checkout/Cargo.toml" --workspace --all-targets --message-format json-render-diagnostics |
        sed -n -E 's#.*"([^"]*/deps/lib(aws_config|outbox_wake|tokio)-[0-9a-f]+)\.(rlib|rmeta)".*#--extern=\2=\1.rlib#p'
}

rustc_wrapper() {
    cat <<'END'
#!/bin/sh
[ "$CARGO_CRATE_NAME" != shop ] || exec "$@" "@$0.args"
exec "$@"
END
}
