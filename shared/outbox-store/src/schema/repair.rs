//! Repairs a database that has all migrations, but still lacks something.
//!
//! `pg_dump --no-acl` omits the rights, another cluster lacks the roles, logical replication copies
//! no sequences, and schema tools drop triggers. `outbox doctor` finds these gaps, and
//! `outbox migrate` runs the statements that close them.

use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Row, SimpleQueryMessage};

use crate::error::Error;
use crate::schema::catalog::cure::WAIT_BRIEFLY;
use crate::schema::catalog::{self, Cure, Difference};
use crate::schema::installed::{is_misplaced, version};
use crate::schema::name::{SCHEMA_VERSION, Schema};
use crate::schema::rights::{LACKING, NeededRights};
use crate::schema::script::install_sql;
use crate::statement::{self, sql};
use crate::store::Store;

/// An object may need one that is created later in the pass. A new one may have the wrong owner,
/// which the next pass changes.
const MAX_PASSES: usize = 4;

/// Something that is missing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Repair {
    /// What it concerns: a role, [`EVERYBODY`], or the table whose ids are behind.
    pub of: String,
    /// The statement that repairs it, for the schema's owner to run.
    pub statement: String,
}

/// The role in a repair that closes a function which is wrongly open to everybody.
pub const EVERYBODY: &str = "PUBLIC";

/// What a copy of the database lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Repairs {
    /// Roles, and their rights.
    pub rights: Vec<Repair>,
    /// Sequences that are behind the rows of their table.
    pub ids: Vec<Repair>,
    /// Functions, views, triggers, indexes and owners. A statement that creates one is given
    /// without its body. [`Store::repairs`] leaves this and the next field empty.
    pub objects: Vec<Repair>,
    /// Harmful differences that `migrate` can't repair, each with its advice.
    pub left: Vec<String>,
}

impl Repairs {
    /// All repairs, in the order in which they run.
    pub fn all(&self) -> impl Iterator<Item = &Repair> {
        self.objects.iter().chain(&self.rights).chain(&self.ids)
    }
}

impl Store {
    /// Finds missing rights, and sequences that are behind. It needs an outbox of this version. Its
    /// cost doesn't depend on the number of messages.
    pub async fn repairs(&self) -> Result<Repairs, Error> {
        let needed = NeededRights::of_groups(&self.schema);
        let rights: Vec<Row> = self.query((LACKING, &needed.params())).await?;
        let ids = self.guarded::<Vec<Row>>(sql!("ids_behind.sql")).await;
        let ids = of_ids(ids.map(|rows| of_rows(&rows, "table_name")))?;
        Ok(Repairs { rights: of_rows(&rights, "role_name"), ids, ..Repairs::default() })
    }
}

/// Everything that [`repair`] would do or leave.
pub(crate) async fn needed(client: &Client, schema: &Schema) -> Result<Repairs, Error> {
    // The other checks would read the original.
    if is_misplaced(client, schema).await? {
        return Ok(Repairs { objects: vec![all_functions(schema)], ..Repairs::default() });
    }
    let mut repairs = rights_and_ids(client, schema).await?;
    for Difference { subject, text, is_harmful, cure } in differences(client, schema).await? {
        match cure {
            Cure::Migrate { summary, .. } => {
                repairs.objects.push(Repair { of: subject.to_owned(), statement: summary });
            }
            Cure::ByHand(advice) if is_harmful => repairs.left.push(format!("{text}. {advice}")),
            Cure::ByHand(_) => {}
        }
    }
    Ok(repairs)
}

/// Runs the repairs, each in its own transaction.
pub(crate) async fn repair(client: &Client, schema: &Schema) -> Result<Repairs, Error> {
    let mut done = Repairs::default();
    // The install is one statement, so the schema's check passes only once every function is right.
    if is_misplaced(client, schema).await? {
        client.batch_execute(&install_sql(schema)).await?;
        done.objects.push(all_functions(schema));
    }
    for _ in 0..MAX_PASSES {
        if !repair_objects(client, schema, &mut done).await? {
            break;
        }
    }
    let Repairs { rights, ids, .. } = rights_and_ids(client, schema).await?;
    for Repair { statement, .. } in rights.iter().chain(&ids) {
        match client.batch_execute(&format!("{WAIT_BRIEFLY} {statement}")).await {
            // Roles belong to the cluster, so another outbox may have just created this one.
            Err(error) if is_there(&error) => {}
            done => done?,
        }
    }
    Ok(Repairs { rights, ids, ..done })
}

fn all_functions(schema: &Schema) -> Repair {
    let statement = format!(
        "CREATE OR REPLACE FUNCTION {}.*, because the schema was renamed or copied",
        schema.quoted()
    );
    Repair { of: "functions".to_owned(), statement }
}

/// Returns whether it repaired anything. If the server refuses one repair, the others still run.
async fn repair_objects(
    client: &Client,
    schema: &Schema,
    done: &mut Repairs,
) -> Result<bool, Error> {
    let n_before = done.objects.len();
    done.left.clear();
    for Difference { subject, text, is_harmful, cure } in differences(client, schema).await? {
        let advice = match cure {
            Cure::ByHand(advice) => advice,
            Cure::Migrate { summary, parts } => match run_each(client, &parts).await {
                Ok(()) => {
                    done.objects.push(Repair { of: subject.to_owned(), statement: summary });
                    continue;
                }
                Err(error) if error.as_db_error().is_some() && !client.is_closed() => {
                    format!("`{summary}` failed with {}", Error::from(error))
                }
                Err(error) => return Err(error.into()),
            },
        };
        done.left.extend(is_harmful.then(|| format!("{text}. {advice}")));
    }
    Ok(done.objects.len() > n_before)
}

async fn run_each(client: &Client, parts: &[String]) -> Result<(), tokio_postgres::Error> {
    for sql in parts {
        client.batch_execute(sql).await?;
    }
    Ok(())
}

/// Finds none in an outbox of a later version, because this program must not downgrade its objects.
async fn differences(client: &Client, schema: &Schema) -> Result<Vec<Difference>, Error> {
    if version(client, schema).await? != SCHEMA_VERSION {
        return Ok(Vec::new());
    }
    let rows: Vec<String> =
        statement::query(client, schema, sql!("catalog.sql", schema.name())).await?;
    Ok(catalog::differences(&rows, schema))
}

/// As [`Store::repairs`], on a connection.
async fn rights_and_ids(client: &Client, schema: &Schema) -> Result<Repairs, Error> {
    let needed = NeededRights::of_groups(schema);
    let rights: Vec<Row> = statement::query(client, schema, (LACKING, &needed.params())).await?;
    let rights = of_rows(&rights, "role_name");
    Ok(Repairs { rights, ids: of_ids(ids_behind(client, schema).await)?, ..Repairs::default() })
}

async fn ids_behind(client: &Client, schema: &Schema) -> Result<Vec<Repair>, Error> {
    let sql = schema.statement(include_str!("ids_behind.sql"));
    // The statements of one simple query share a transaction.
    let answers = client.simple_query(&format!("SET LOCAL jit = off; {sql}")).await?;
    let repairs = answers.iter().filter_map(|answer| {
        let SimpleQueryMessage::Row(row) = answer else { return None };
        Some(Repair {
            of: row.get("table_name")?.to_owned(),
            statement: row.get("statement")?.to_owned(),
        })
    });
    Ok(repairs.collect())
}

fn is_there(error: &tokio_postgres::Error) -> bool {
    matches!(error.code(), Some(state) if [SqlState::DUPLICATE_OBJECT, SqlState::UNIQUE_VIOLATION].contains(state))
}

/// Skips the check of the ids if the login may not read them, or a function or table is missing.
/// Other checks report those causes.
fn of_ids(found: Result<Vec<Repair>, Error>) -> Result<Vec<Repair>, Error> {
    match found {
        Err(error) if error.is_forbidden() || error.is_undefined() => Ok(Vec::new()),
        found => found,
    }
}

fn of_rows(rows: &[Row], of: &str) -> Vec<Repair> {
    let repairs =
        rows.iter().map(|row| Repair { of: row.get(of), statement: row.get("statement") });
    repairs.collect()
}
