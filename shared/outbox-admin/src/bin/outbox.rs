//! The program `outbox`. Its code is in `outbox-cli`.

#[cfg(target_os = "linux")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    // In KiB. See contributing/decisions.md#the-relay-uses-mimalloc.
    #[cfg(target_os = "linux")]
    mimalloc::option_set(mimalloc::sys::mi_option_arena_purge_immediate_size, 1_536);

    outbox_cli::run(env!("OUTBOX_VERSION"))
}
