//! The settings for serving many outboxes. `source.rs` reads each entry.

use std::path::PathBuf;
use std::time::Duration;

use serde_json::Value;

use crate::settings::reader::Reader;
use crate::settings::{SourceEntry, read_text, table};

/// The connections to one outbox: one for a claim and one for the marks. A relay has up to eight
/// batches under way, but each needs the database only briefly. There may be many containers, and
/// each keeps its connections while it is frozen.
pub(crate) const CONNECTIONS: usize = 2;

/// How to find the sources, and how to visit them.
#[derive(Clone)]
pub struct Sources {
    given: ListOrigin,
    /// How many sources of one server a process works on at once.
    pub n_at_once: usize,
    /// How often the service visits all of them.
    pub sweep_every: Duration,
}

#[derive(Clone)]
enum ListOrigin {
    Text(String),
    File(PathBuf),
}

/// What `OUTBOX_SOURCES` or its file says.
pub enum SourceList {
    /// Entries for [`SourceEntry::read`].
    Entries(Vec<Value>),
    /// A query whose rows are such entries.
    Query(String),
}

/// `OUTBOX_SOURCE` from the environment.
pub fn chosen_source() -> Option<String> {
    Reader::from_env().text(&table::SOURCE).map(str::to_owned)
}

impl Sources {
    /// The most sources of one stack or service.
    pub const MAX: usize = 20_000;

    /// `None` with a single outbox. Call [`super::Settings::from_env`] first, which refuses bad
    /// values.
    pub fn from_env() -> Option<Self> {
        Self::read(&mut Reader::from_env())
    }

    pub(super) fn are_set(reader: &Reader) -> bool {
        reader.text(&table::SOURCES).or(reader.text(&table::SOURCES_FILE)).is_some()
    }

    pub(super) fn read(reader: &mut Reader) -> Option<Self> {
        let n_at_once = reader.whole(&table::SOURCE_CONNECTIONS) as usize / CONNECTIONS;
        let sweep_every = Duration::from_secs(reader.whole(&table::SWEEP).into());
        let (setting, given) =
            match (reader.text(&table::SOURCES), reader.text(&table::SOURCES_FILE)) {
                (None, None) => return None,
                (Some(text), None) => (&table::SOURCES, ListOrigin::Text(text.to_owned())),
                (None, Some(path)) => (&table::SOURCES_FILE, ListOrigin::File(path.into())),
                (Some(_), Some(_)) => {
                    reader.refuse(
                        &table::SOURCES_FILE,
                        "conflicts with OUTBOX_SOURCES (set only one of them)",
                    );
                    return None;
                }
            };
        let sources = Self { given, n_at_once, sweep_every };
        if let Err(problem) = sources.check() {
            reader.complain(setting, &problem);
        }
        Some(sources)
    }

    /// A wrong entry in the setting is refused. A file changes like a catalogue does, so there it
    /// fails only its own source.
    fn check(&self) -> Result<(), String> {
        if let (SourceList::Entries(entries), ListOrigin::Text(_)) = (self.list()?, &self.given) {
            for (index, entry) in entries.into_iter().enumerate() {
                SourceEntry::read(index, entry)
                    .map_err(|(name, problem)| format!("source {name}: {problem}"))?;
            }
        }
        Ok(())
    }

    /// The entries or the query. A file is read again each time.
    ///
    /// # Errors
    /// Says what is wrong, and quotes nothing.
    pub fn list(&self) -> Result<SourceList, String> {
        match &self.given {
            ListOrigin::Text(text) => parse(text),
            ListOrigin::File(path) => parse(
                &read_text(path).map_err(|error| format!("the file cannot be read ({error})"))?,
            ),
        }
    }
}

fn parse(text: &str) -> Result<SourceList, String> {
    let text = text.trim();
    if text.starts_with('[') {
        let entries: Vec<Value> = serde_json::from_str(text).map_err(|error| {
            format!(
                "the list is not valid JSON at line {}, column {}",
                error.line(),
                error.column()
            )
        })?;
        return Ok(SourceList::Entries(entries));
    }
    let code = text.lines().map(str::trim).find(|line| !line.is_empty() && !line.starts_with("--"));
    let word = code
        .unwrap_or_default()
        .split(|c: char| !c.is_ascii_alphabetic())
        .next()
        .unwrap_or_default();
    if ["select", "with", "table"].contains(&word.to_ascii_lowercase().as_str()) {
        return Ok(SourceList::Query(text.trim_end_matches([';', ' ', '\r', '\n']).to_owned()));
    }
    Err(r#"it is neither a JSON array such as [{"name": "acme", "schema": "acme"}], nor a query that starts with SELECT"#.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::{Program, Settings};

    #[test]
    fn a_query_may_have_comments_and_a_semicolon() {
        let Ok(SourceList::Query(query)) = parse("-- Tenants\r\n\r\nselect name FROM t;\r\n")
        else {
            panic!("a query")
        };
        assert_eq!(query, "-- Tenants\r\n\r\nselect name FROM t");
    }

    #[test]
    fn a_wrong_list_is_refused_at_the_start_and_not_shown() {
        for (sources, cause) in [
            (r#"{"acme": {"relay_password": "s3cret"}}"#, "neither a JSON array"),
            ("postgres://u:s3cret@db/shop", "neither a JSON array"),
            (r#"[{"name": "a", "relay_password": s3cret}]"#, "line 1, column 34"),
            (
                r#"[{"name": "a"}, {"name": "b", "shema": "s3cret"}]"#,
                "source b: shema is not a field",
            ),
        ] {
            let vars = [
                ("OUTBOX_DATABASE_URL", "postgres://u@localhost/shop"),
                ("OUTBOX_SOURCES", sources),
            ];
            let error = Settings::from_vars(Program::Admin, vars).expect_err(cause).to_string();
            assert!(
                error.starts_with("OUTBOX_SOURCES: ")
                    && error.contains(cause)
                    && !error.contains("s3cret"),
                "{error}"
            );
        }
    }
}
