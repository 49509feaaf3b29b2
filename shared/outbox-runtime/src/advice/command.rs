//! A command that an operator can copy into a shell.
//!
//! A *source* is one of many outboxes that a relay serves.

use std::fmt::{self, Display};

use crate::advice::scope;
use crate::advice::shell::for_a_shell;

/// A call of the program `outbox`. Its text has the `--via` and `--source` of the [`scope`] in
/// which it is formatted.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Command {
    verb: &'static str,
    /// Already quoted.
    arguments: Vec<String>,
}

impl Command {
    /// `outbox VERB`
    pub const fn new(verb: &'static str) -> Self {
        Self { verb, arguments: Vec::new() }
    }

    /// Adds a positional argument.
    pub fn arg(self, value: impl Display) -> Self {
        self.with(for_a_shell(&value.to_string()))
    }

    /// Adds `--NAME VALUE`.
    pub fn option(self, name: &str, value: impl Display) -> Self {
        self.with(option(name, &value.to_string()))
    }

    /// Adds `--NAME`.
    pub fn flag(self, name: &str) -> Self {
        self.with(format!("--{name}"))
    }

    /// Adds the reason that every change needs. Operators paste commands as they are, so it must
    /// make sense in the audit.
    pub fn because(self, reason: &'static str) -> Self {
        self.with(format!("--reason \"{reason}\""))
    }

    /// Puts this command in place of its plain form `outbox VERB`. This is only for the fixed texts
    /// of public crates, which can't hold a `Command`.
    pub fn fill_in(&self, text: &str) -> String {
        text.replace(&format!("outbox {}", self.verb), &self.to_string())
    }

    /// Like [`Command::fill_in`], but only where the plain form stands alone in backticks.
    pub fn fill_in_backticks(&self, text: &str) -> String {
        text.replace(&format!("`outbox {}`", self.verb), &format!("`{self}`"))
    }

    fn with(mut self, argument: String) -> Self {
        self.arguments.push(argument);
        self
    }
}

impl Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("outbox")?;
        // The admin function neither sends nor purges.
        if let Some(function) = scope::via().filter(|_| !matches!(self.verb, "relay" | "purge")) {
            write!(f, " {}", option("via", &function))?;
        }
        if let Some(source) = scope::source().as_deref().or(scope::chosen_source()) {
            write!(f, " {}", option("source", source))?;
        }
        write!(f, " {}", self.verb)?;
        self.arguments.iter().try_for_each(|argument| write!(f, " {argument}"))
    }
}

/// A value that starts with a hyphen needs the `=`, or it would be read as another option.
fn option(name: &str, value: &str) -> String {
    let separator = if value.starts_with('-') { '=' } else { ' ' };
    format!("--{name}{separator}{}", for_a_shell(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adding_the_source_option_leaves_a_commands_arguments_unchanged() {
        let resume =
            Command::new("resume").arg("my outbox status").option("group", "-x").because("why");
        let rest = "resume 'my outbox status' --group='-x' --reason \"why\"";
        let named = scope::about_source("a", || resume.to_string());
        assert_eq!(named, format!("outbox --source a {rest}"));
        assert_eq!(resume.to_string(), format!("outbox {rest}"));
    }

    #[test]
    fn the_source_option_is_added_to_migrate_in_a_text_but_not_to_migrate_print_sql() {
        let text = "`outbox migrate` or `outbox migrate --print-sql`";
        let filled = scope::about_source("a", || Command::new("migrate").fill_in_backticks(text));
        assert_eq!(filled, "`outbox --source a migrate` or `outbox migrate --print-sql`");
    }

    #[tokio::test]
    async fn the_via_option_is_added_only_to_commands_that_the_admin_function_can_run() {
        let suggest = async { ["migrate", "relay"].map(|verb| Command::new(verb).to_string()) };
        assert_eq!(
            scope::through(Some("shop-admin".to_owned()), scope::of_source("a", suggest)).await,
            ["outbox --via shop-admin --source a migrate", "outbox --source a relay"]
        );
    }

    #[tokio::test]
    async fn concurrent_tasks_each_suggest_commands_for_their_own_source() {
        let suggest = async || {
            tokio::task::yield_now().await;
            Command::new("status").to_string()
        };
        let (a, b) =
            tokio::join!(scope::of_source("a", suggest()), scope::of_source("b", suggest()));
        assert_eq!([a, b], ["outbox --source a status", "outbox --source b status"]);
    }
}
