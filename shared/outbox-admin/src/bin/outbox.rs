//! The program `outbox`. Its code is in `outbox-cli`.

fn main() -> std::process::ExitCode {
    outbox_cli::run(env!("OUTBOX_VERSION"))
}
