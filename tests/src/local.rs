//! The local stack's settings, from the environment or else from the file that `make up` writes.

use std::path::{Path, PathBuf};

/// The folder of Postgres' programs, for a test that starts a server of its own.
pub fn postgres_bin() -> PathBuf {
    var("POSTGRES_BIN").into()
}

/// The path of the `PgBouncer` executable.
///
/// # Panics
/// If it is not installed.
pub fn pgbouncer() -> PathBuf {
    let path = std::env::var_os("PATH").unwrap_or_default();
    // Debian has it only on root's PATH.
    let folders =
        std::env::split_paths(&path).chain(["/usr/sbin".into(), "/usr/local/sbin".into()]);
    let mut programs = folders.map(|folder| folder.join("pgbouncer"));
    find("PGBOUNCER").map(PathBuf::from).or_else(|| programs.find(|program| program.exists())).expect(
        "there is no PgBouncer: run make up as root, install the system's package pgbouncer, or set PGBOUNCER",
    )
}

/// The path of a `PgBouncer` that can track prepared statements. `make up` builds one if the
/// machine's own is older than 1.21.
pub fn tracking_pgbouncer() -> PathBuf {
    let built = Path::new(env!("CARGO_MANIFEST_DIR")).join("../.local/pgbouncer/pgbouncer");
    let given = find("TRACKING_PGBOUNCER").map(PathBuf::from);
    given.or_else(|| built.exists().then_some(built)).unwrap_or_else(pgbouncer)
}

/// A superuser's URL. On the server of `make up`, the tests have a login that signs in faster.
pub(crate) fn database_url() -> String {
    let url = var("DATABASE_URL");
    let server = |url: &str| url.rsplit('@').next().map(str::to_owned);
    find("TESTS_DATABASE_URL").filter(|ours| server(ours) == server(&url)).unwrap_or(url)
}

/// A variable of the local stack.
pub(crate) fn var(name: &str) -> String {
    find(name).unwrap_or_else(|| {
        panic!("{name} is not set, and make up has not written it: run make test, or make up")
    })
}

fn find(name: &str) -> Option<String> {
    if let Ok(value) = std::env::var(name) {
        return Some(value);
    }
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../.local/env");
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let word = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
    word.map(unquoted)
}

/// Removes the shell quoting that `tools/local/env.sh` adds.
fn unquoted(word: &str) -> String {
    match word.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\'')) {
        Some(quoted) => quoted.replace(r"'\''", "'"),
        None => word.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::unquoted;

    #[test]
    fn a_value_is_unquoted_as_the_shell_would() {
        for (word, value) in [
            ("postgres://u:p@127.0.0.1/outbox?a=b", "postgres://u:p@127.0.0.1/outbox?a=b"),
            ("'postgres://db/shop?sslmode=require&x=1'", "postgres://db/shop?sslmode=require&x=1"),
            (r"'it'\''s '\'''\'''", "it's ''"),
            ("''", ""),
            ("", ""),
        ] {
            assert_eq!(unquoted(word), value);
        }
    }
}
