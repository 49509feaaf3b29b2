//! The sources at one moment. A wrong entry fails only its own source.

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use outbox_advice::Failure;
use outbox_runtime::Database;
use outbox_runtime::settings::{Role, Source};
use outbox_store::{Schema, Store};
use serde_json::Value;

use crate::scheduler::{Address, Name};
use crate::wake::DEFAULT_SOURCE;

/// The name of a single outbox. No listed source can have it.
pub const UNNAMED: &str = "";

/// Where a source's outbox is, and how this program signs in there.
pub struct Outbox {
    /// The source as it was given.
    pub source: Source,
    /// Its database, with the login of the program's role.
    pub database: Database,
    /// Its schema.
    pub schema: Schema,
    /// Set for a single outbox, which keeps its connections.
    pub(crate) kept: Option<Store>,
}

/// All sources.
#[derive(Default)]
pub struct Listing {
    /// Those that can be visited, by name.
    pub outboxes: BTreeMap<String, Arc<Outbox>>,
    /// What is wrong with the others, by name. An entry without a valid name is called `#1` and so on.
    pub broken: BTreeMap<String, String>,
}

impl Outbox {
    /// The source's name.
    pub fn name(&self) -> &str {
        self.source.name()
    }

    /// Whether it is the only outbox, and not one of a list.
    pub fn is_single(&self) -> bool {
        self.kept.is_some()
    }

    /// Where it is, for the scheduler.
    pub fn address(&self) -> Address {
        let hasher = BuildHasherDefault::<DefaultHasher>::new();
        Address {
            server: self.database.server().into(),
            database: hasher.hash_one(self.database.address()),
            login: hasher.hash_one(self.database.login()),
        }
    }

    fn of(source: Source, base: &Database, schema: &str, role: Role) -> Result<Self, String> {
        // A tenant whose row is not complete yet must not take over the outbox of the settings.
        if source.name() != DEFAULT_SOURCE && !source.names_its_place(base, role) {
            return Err("it names no schema, database, host or port. Only the source default may leave them all out".to_owned());
        }
        let database = source.database(base, role)?;
        let schema = Schema::new(source.schema().unwrap_or(schema)).map_err(|it| it.to_string())?;
        Ok(Self { source, database, schema, kept: None })
    }

    /// Equal for two sources with the same outbox. If a secret names the host, only the secret tells servers apart.
    fn identity(&self) -> (String, String) {
        let has_host = !self.database.server().is_empty();
        let database = if has_host { self.database.address() } else { self.database.to_string() };
        (database, self.schema.name().to_owned())
    }
}

impl Listing {
    pub(crate) fn of(
        entries: impl Iterator<Item = Value>,
        base: &Database,
        schema: &str,
        role: Role,
    ) -> Self {
        let mut listing = Self::default();
        let mut owners: HashMap<(String, String), String> = HashMap::new();
        for (index, entry) in entries.enumerate() {
            let outbox = Source::read(index, entry).and_then(|source| {
                let name = source.name().to_owned();
                Outbox::of(source, base, schema, role).map_err(|problem| (name, problem))
            });
            match outbox {
                Ok(outbox) => listing.add(outbox, &mut owners),
                Err((name, problem)) => listing.refuse(name, &problem),
            }
        }
        listing
    }

    /// Of two sources with one name or one outbox, neither is served. Either choice could send messages to the wrong target.
    fn add(&mut self, outbox: Outbox, owners: &mut HashMap<(String, String), String>) {
        let name = outbox.name().to_owned();
        let rival = owners.insert(outbox.identity(), name.clone()).filter(|rival| *rival != name);
        if let Some(rival) = rival {
            let problem = |other| format!("it has the same database and schema as {other}");
            self.refuse(rival.clone(), &problem(&name));
            self.refuse(name.clone(), &problem(&rival));
        } else if self.has(&name) {
            self.refuse(name, "two sources have this name");
        } else {
            self.outboxes.insert(name, Arc::new(outbox));
        }
    }

    fn refuse(&mut self, name: String, problem: &str) {
        self.outboxes.remove(&name);
        self.broken.insert(name, problem.to_owned());
    }

    /// Whether a source has that name, even a broken one.
    pub fn has(&self, name: &str) -> bool {
        self.outboxes.contains_key(name) || self.broken.contains_key(name)
    }

    /// The source of that name.
    ///
    /// # Errors
    /// If there is none, or it is defined wrongly.
    pub fn find(&self, name: &str) -> Result<Arc<Outbox>, Failure> {
        if let Some(problem) = self.broken.get(name) {
            return Err(Failure::usage(format!("the source {name} is defined wrongly: {problem}")));
        }
        // Anything else may be a secret that went astray.
        let shown = if Source::is_name(name) { name } else { "of that name" };
        let missing = || {
            Failure::usage(format!(
                "there is no source {shown}; outbox status lists the sources with --output json"
            ))
        };
        self.outboxes.get(name).cloned().ok_or_else(missing)
    }

    /// The list for the scheduler.
    pub fn addresses(&self) -> impl Iterator<Item = (Name, Address)> {
        self.outboxes.values().map(|outbox| (outbox.name().into(), outbox.address()))
    }
}

#[cfg(test)]
mod tests {
    use outbox_runtime::{Program, Settings};
    use serde_json::json;

    use super::*;

    #[test]
    fn sources_that_share_a_name_or_an_outbox_are_both_refused_and_the_others_stay() {
        let url = ("OUTBOX_DATABASE_URL", "postgres://u@localhost/shop");
        let base = Settings::from_vars(Program::Admin, [url]).expect("valid settings").database;
        let entries = [
            json!({"name": "good", "schema": "good"}),
            json!({"name": "twice", "schema": "a"}),
            json!({"name": "twice", "schema": "b"}),
            json!({"name": "twice", "schema": "c"}),
            json!({"name": "default"}),
            json!({"name": "spelt-out", "database": "shop", "schema": "outbox", "relay_user": "other"}),
            json!({"schema": "nameless"}),
            json!({"name": "unfinished", "schema": null}),
        ];
        let listing = Listing::of(entries.into_iter(), &base, "outbox", Role::Relay);
        assert_eq!(listing.outboxes.keys().collect::<Vec<_>>(), ["good"]);
        assert_eq!(
            listing.broken.keys().collect::<Vec<_>>(),
            ["#7", "default", "spelt-out", "twice", "unfinished"]
        );
        let refusal = listing.find("default").err().expect("it is broken").message;
        assert!(refusal.ends_with("the same database and schema as spelt-out"), "{refusal}");
    }
}
