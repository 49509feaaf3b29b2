//! The source and the admin function that suggested commands name.
//!
//! Like a tracing span, a scope is set around the work. Code that works on one outbox then needs to
//! know nothing about sources.

use std::sync::OnceLock;

static CHOSEN_SOURCE: OnceLock<String> = OnceLock::new();

tokio::task_local! {
    static SOURCE: String;
    static VIA: Option<String>;
}

/// Sets the source for the whole process, as `--source` does. Only the first call counts.
pub fn choose_source(name: String) {
    CHOSEN_SOURCE.get_or_init(|| name);
}

/// The source of the whole process.
pub fn chosen_source() -> Option<&'static str> {
    CHOSEN_SOURCE.get().map(String::as_str)
}

/// Names that source in the commands that `work` suggests, and in the lines that it logs.
pub async fn of_source<T>(name: &str, work: impl Future<Output = T>) -> T {
    SOURCE.scope(name.to_owned(), work).await
}

/// [`of_source`] for work that is not async. The two differ in nothing else.
pub fn about_source<T>(name: &str, work: impl FnOnce() -> T) -> T {
    SOURCE.sync_scope(name.to_owned(), work)
}

/// The source that [`of_source`] or [`about_source`] has set.
pub fn source() -> Option<String> {
    SOURCE.try_with(String::clone).ok()
}

/// Adds `--via FUNCTION` to the commands that `work` suggests, if there is a function.
pub fn through<F: Future>(function: Option<String>, work: F) -> impl Future<Output = F::Output> {
    VIA.scope(function, work)
}

/// The function that [`through`] has set.
pub fn via() -> Option<String> {
    VIA.try_with(Option::clone).ok().flatten()
}
