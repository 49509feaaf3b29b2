//! The sources at one moment. A wrong entry fails only its own source.
//!
//! A *source* is one of many outboxes that a relay serves.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use outbox_runtime::Database;
use outbox_runtime::advice::Failure;
use outbox_runtime::settings::{SourceEntry, SourceRole};
use outbox_store::{ListedSource, Schema, Store};
use serde_json::Value;

use crate::scheduler::{Address, Name};
use crate::wake::DEFAULT_SOURCE;

/// The name of a single outbox. No listed source can have it.
pub const UNNAMED: &str = "";

/// Failed or invalid sources that a sweep logs, or a report names. An outage can fail thousands,
/// and `outbox status` names them all.
pub const MOST_NAMED: usize = 20;

/// What is wrong with a row that would take over the outbox of the settings.
pub(crate) const UNFINISHED: &str = "its host, database or schema is NULL or empty, so it leads to the \
    outbox of the settings. Fill them in; only the source default may leave them empty there";

/// A database and a schema, as text.
pub(crate) type OutboxPlace = (String, String);

/// Which outboxes a source may lead to under another host name. Only a connection can show whether
/// it does.
#[derive(Clone, Copy, Default)]
pub(crate) struct Resembles {
    /// The outbox of the settings. It is set only for a row that looks unfinished.
    pub(crate) main_outbox: bool,
    pub(crate) default_source: bool,
}

/// Where a source's outbox is, and how this program signs in there.
pub struct Outbox {
    pub source: SourceEntry,
    /// Its database, with the login of the program's role.
    pub database: Database,
    pub schema: Schema,
    /// Give it to every store of this outbox, with [`Store::for_source`].
    pub listed: Option<Arc<dyn ListedSource>>,
    pub(crate) resembles: Resembles,
    /// Set for a single outbox, which keeps its connections.
    pub(crate) permanent_store: Option<Store>,
}

/// All sources.
#[derive(Default)]
pub struct Listing {
    /// Those that can be visited, by name.
    pub outboxes: BTreeMap<String, Arc<Outbox>>,
    /// What is wrong with the others, by name. An entry without a valid name is called `#1` and so
    /// on.
    pub broken: BTreeMap<String, String>,
}

impl Outbox {
    pub fn name(&self) -> &str {
        self.source.name()
    }

    pub fn is_single(&self) -> bool {
        self.permanent_store.is_some()
    }

    /// Where it is, for the scheduler.
    pub fn address(&self) -> Address {
        let hasher = BuildHasherDefault::<DefaultHasher>::new();
        Address {
            server: self.database.server().into(),
            database: hasher.hash_one(self.database.address()),
            login: hasher.hash_one(self.database.login_key()),
        }
    }

    fn of(
        source: SourceEntry,
        base: &Database,
        schema: &str,
        role: SourceRole,
    ) -> Result<Self, String> {
        // A tenant whose row is not complete yet must not take over the outbox of the settings.
        if source.name() != DEFAULT_SOURCE && !source.names_its_place(base, role) {
            return Err("it names no schema, database, host or port. Only the source default may leave them all out".to_owned());
        }
        let database = source.database(base, role)?;
        let schema = Schema::new(source.schema().unwrap_or(schema)).map_err(|it| it.to_string())?;
        Ok(Self {
            source,
            database,
            schema,
            listed: None,
            resembles: Resembles::default(),
            permanent_store: None,
        })
    }

    pub(crate) fn place(&self) -> OutboxPlace {
        place(&self.database, self.schema.name())
    }

    fn has_names_of(&self, database: &Database, schema: &str) -> bool {
        self.schema.name() == schema && self.database.name() == database.name()
    }

    fn has_blanks(&self) -> bool {
        self.name() != DEFAULT_SOURCE && !self.source.blanks().is_empty()
    }
}

/// If a secret names the host, only the secret tells servers apart.
fn place(database: &Database, schema: &str) -> OutboxPlace {
    let has_host = !database.server().is_empty();
    (if has_host { database.address() } else { database.to_string() }, schema.to_owned())
}

/// Notes which sources may lead to an outbox that is not theirs. A row with NULLs may be a tenant
/// that is not set up yet. Its NULLs count as intended if all rows have the same ones, or if a row
/// with the same NULLs has a schema other than that of the settings.
fn note_resemblances(outboxes: &mut [Outbox], base: &Database, schema: &str) {
    let mut meant: HashSet<_> = outboxes
        .iter()
        .filter(|it| it.schema.name() != schema)
        .map(|it| it.source.blanks().to_vec())
        .collect();
    if let [first, others @ ..] = &*outboxes
        && !others.is_empty()
        && others.iter().all(|it| it.has_blanks() && it.source.blanks() == first.source.blanks())
        && first.has_blanks()
    {
        meant.insert(first.source.blanks().to_vec());
    }

    let default = outboxes.iter().find(|it| it.name() == DEFAULT_SOURCE);
    let default = default.map(|it| (it.database.clone(), it.schema.clone()));
    for outbox in outboxes {
        let is_unfinished = outbox.has_blanks() && !meant.contains(outbox.source.blanks());
        let may_have_database = base.name().is_none() || base.name() == outbox.database.name();
        outbox.resembles = Resembles {
            main_outbox: is_unfinished && may_have_database && outbox.schema.name() == schema,
            default_source: default
                .as_ref()
                .is_some_and(|(database, schema)| outbox.has_names_of(database, schema.name())),
        };
    }
}

impl Listing {
    pub(crate) fn of(
        entries: Vec<Value>,
        base: &Database,
        schema: &str,
        role: SourceRole,
        listed: impl Fn(&Outbox) -> Option<Arc<dyn ListedSource>>,
    ) -> Self {
        let mut listing = Self::default();
        let mut outboxes = Vec::new();
        for (index, entry) in entries.into_iter().enumerate() {
            let outbox = SourceEntry::read(index, entry).and_then(|source| {
                let name = source.name().to_owned();
                Outbox::of(source, base, schema, role).map_err(|problem| (name, problem))
            });
            match outbox {
                Ok(outbox) => outboxes.push(outbox),
                Err((name, problem)) => listing.refuse(name, &problem),
            }
        }
        note_resemblances(&mut outboxes, base, schema);

        let main = place(base, schema);
        let complete = outboxes.iter().filter(|it| !it.has_blanks());
        let taken: HashMap<_, _> = complete.map(|it| (it.place(), it.name().to_owned())).collect();
        let mut owners = HashMap::new();
        for mut outbox in outboxes {
            let (name, place) = (outbox.name().to_owned(), outbox.place());
            if outbox.resembles.main_outbox && place == main {
                listing.refuse(name, UNFINISHED);
            } else if let Some(owner) = taken.get(&place).filter(|_| outbox.has_blanks()) {
                let blanks = outbox.source.blanks().join(" and no ");
                let problem = format!(
                    "it has no {blanks}, so it has the same database and schema as {owner}"
                );
                listing.refuse(name, &problem);
            } else {
                outbox.listed = listed(&outbox);
                listing.add(outbox, owners.insert(place, name));
            }
        }

        listing
    }

    /// Of two sources with one name or one outbox, neither is served. Either choice could send
    /// messages to the wrong target.
    fn add(&mut self, outbox: Outbox, rival: Option<String>) {
        let name = outbox.name().to_owned();
        if let Some(rival) = rival.filter(|rival| *rival != name) {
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

    /// Fails if there is no such source, or if it is defined wrongly.
    pub fn find(&self, name: &str) -> Result<Arc<Outbox>, Failure> {
        if let Some(problem) = self.broken.get(name) {
            return Err(Failure::usage(format!("the source {name} is defined wrongly: {problem}")));
        }
        // Anything else may be a misplaced secret.
        let shown = if SourceEntry::is_name(name) { name } else { "of that name" };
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

    fn listing(entries: Vec<Value>) -> Listing {
        let url = ("OUTBOX_DATABASE_URL", "postgres://u@localhost/shop");
        let base = Settings::from_vars(Program::Admin, [url]).expect("valid settings").database;
        Listing::of(entries, &base, "outbox", SourceRole::Relay, |_| None)
    }

    /// Each row is `name,host,database,schema`. Returns the names of those that are refused.
    fn refused(rows: &str, blank: &Value) -> Vec<String> {
        let value = |text: &str| if text.is_empty() { blank.clone() } else { json!(text) };
        let fields = ["name", "host", "database", "schema"];
        let entry = |row: &str| fields.into_iter().zip(row.split(',').map(value)).collect();
        listing(rows.split(' ').map(entry).collect()).broken.into_keys().collect()
    }

    /// The other rows are still accepted.
    #[test]
    fn an_incomplete_source_row_is_refused_instead_of_defaulting_to_the_main_outbox() {
        for rows in [
            "new,localhost,,",
            "new,localhost,shop,",
            "new,,shop,outbox acme,db2,shop,outbox",
            "new,localhost,,outbox acme,localhost,acme,outbox",
            "new,localhost,, acme,db2,,acme newer,db2,,",
            "new,localhost,, default,localhost,,",
            "default,,, new,,,outbox acme,,,acme",
            "new,db2,, default,db2,,outbox",
            "new,db2,shop, acme,db2,shop,outbox",
        ] {
            for blank in [json!(null), json!("")] {
                assert_eq!(refused(rows, &blank), ["new"], "{rows}");
            }
        }
    }

    #[test]
    fn a_row_may_name_the_main_outbox_on_purpose() {
        for rows in [
            "main,localhost",
            "main,localhost,shop,outbox acme,,,acme",
            "main,,,outbox acme,,,acme big,db2,big,",
            "eu,localhost,, us,db2,,",
            "main,,shop, acme,,acme,",
        ] {
            assert!(refused(rows, &Value::Null).is_empty(), "{rows}");
        }
    }

    #[test]
    fn sources_that_share_a_name_or_an_outbox_are_both_refused_and_the_others_stay() {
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
        let listing = listing(entries.into());
        assert_eq!(listing.outboxes.keys().collect::<Vec<_>>(), ["good"]);
        assert_eq!(
            listing.broken.keys().collect::<Vec<_>>(),
            ["#7", "default", "spelt-out", "twice", "unfinished"]
        );
        let refusal = listing.find("default").err().expect("it is broken").message;
        assert!(refusal.ends_with("the same database and schema as spelt-out"), "{refusal}");
    }
}
