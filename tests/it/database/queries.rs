//! Every SQL file can be prepared on the migrated schema, and its header names its parameters.

use std::collections::BTreeSet;
use std::fs;

use outbox_store::{Schema, Store};
use outbox_tests::Database;
use tokio_postgres::types::Type;
use tokio_postgres::{Column, Statement};

use crate::database::statement::{self, Query};

#[tokio::test]
async fn every_statement_prepares_with_the_parameters_that_its_header_names() {
    let db = Database::fresh().await;
    let names_of = "SELECT ARRAY(SELECT unnest($1::oid[])::regtype::text)";
    for query in statement::all() {
        let prepared = prepare(&db, query).await;
        let types: Vec<_> = prepared.params().iter().map(Type::oid).collect();
        let types: Vec<String> = db.client.query_one(names_of, &[&types]).await.unwrap().get(0);
        let types = types.join(", ").replace("timestamp with time zone", "timestamptz");
        assert_eq!(query.params.join(", "), types, "the header of {}", query.path.display());
    }
}

/// Compiling the query for extra grants would be a third of `doctor`'s time.
#[tokio::test]
async fn an_operators_reads_run_without_jit() {
    let db = Database::fresh().await;
    db.run(&format!("ALTER DATABASE {} SET jit = on", db.name())).await;
    let jit = async |store: Store| -> String {
        store.query(("SELECT current_setting('jit')", &[])).await.unwrap()
    };
    assert_eq!(jit(db.store()).await, "on");
    assert_eq!(jit(db.store().with_server_timeouts()).await, "off");
}

/// The server infers the parameters' types.
async fn prepare(db: &Database, query: &Query) -> Statement {
    let prepared = db.client.prepare(&query.render(&Schema::default())).await;
    prepared.unwrap_or_else(|error| panic!("{}: {error:?}", query.path.display()))
}

#[tokio::test]
async fn a_claim_returns_its_columns_at_the_positions_where_the_store_reads_them() {
    let db = Database::fresh().await;
    let message = "id message_id destination message_type message_group payload content_type headers \
                   correlation_id traceparent attempts lost_claims was_alone has_failed created_at tracestate \
                   row_message_id";
    for (name, rest) in [
        ("claim", " is_fresh is_cut failing_seconds age_seconds"),
        ("claim_unordered", " is_fresh is_cut failing_seconds age_seconds"),
        ("claim_groups", " is_cut failing_seconds age_seconds"),
        ("as_claimed", ""),
    ] {
        let prepared = prepare(&db, statement::named(name)).await;
        let columns: Vec<_> = prepared.columns().iter().map(Column::name).collect();
        assert_eq!(columns.join(" "), format!("{message}{rest}"), "{name}");
    }
}

#[test]
fn every_query_that_selects_messages_includes_the_shared_filters() {
    for (name, n_places) in [
        ("list", 2),
        ("list_dead", 1),
        ("list_unfinished", 2),
        ("next_dead", 1),
        ("dead_among", 1),
        ("dead_summary", 1),
        ("next_pending", 4),
        ("pending_summary", 2),
        ("releases_held", 2),
        ("ids_to_save", 3),
        ("rows_to_save", 1),
        ("walk", 1),
    ] {
        let sql = statement::named(name).render(&Schema::default());
        for filter in ["message_type = $2", "created_at >= timestamptz 'epoch' + ($2"] {
            assert_eq!(sql.matches(filter).count(), n_places, "{name}: {filter}");
        }
    }
}

/// The opening comment must repeat the call's first argument, the destinations.
#[test]
fn every_call_of_the_sql_function_bounds_is_wrapped_in_marker_comments() {
    let mut n_calls = 0;
    for query in statement::all() {
        let lines: Vec<_> = query.sql.lines().map(str::trim).collect();
        for (at, line) in lines.iter().enumerate() {
            let Some((before, call)) = line.split_once("outbox.bounds(") else { continue };
            let destinations = call.split([',', ')']).next().unwrap();
            let marks = [&format!("-- begin bounds {destinations}"), "-- end bounds"];
            assert_eq!([lines[at - 1], lines[at + 1]], marks, "{}", query.name);
            assert!(before == "FROM " && call.ends_with(')'), "{}: {line}", query.name);
            n_calls += 1;
        }
    }
    assert!(n_calls > 5, "found only {n_calls} calls");
}

#[test]
fn no_statement_has_a_call_for_which_rds_proxy_pins_the_connection() {
    // A bench refuses to run through a proxy, and the doorbell is off there.
    let needs_server = |name: &str| name.starts_with("bench_") || name == "doorbell_arm";
    for query in statement::all().filter(|query| !needs_server(&query.name)) {
        let sql = query.render(&Schema::default());
        for call in ["set_config(", "nextval(", "pg_advisory_lock", "pg_try_advisory_lock"] {
            assert!(!sql.contains(call), "{}: {call}", query.name);
        }
    }
}

#[test]
fn every_statement_has_a_name_of_its_own() {
    let mut names = BTreeSet::new();
    for query in statement::all() {
        assert!(names.insert(&query.name), "rename {}", query.path.display());
    }
    assert!(names.len() > 100, "found only {} files", names.len());
}

/// A published crate has only its own files.
#[test]
fn no_statement_includes_a_file_of_another_crate() {
    for query in statement::all() {
        let as_written = fs::read_to_string(&query.path).unwrap();
        let mut includes = as_written.lines().filter(|line| line.contains("-- include "));
        assert_eq!(includes.find(|line| line.contains("outbox-")), None, "{}", query.name);
    }
}

#[tokio::test]
async fn every_statement_starts_with_its_name_and_documents_its_parameters_and_result() {
    for query in statement::all() {
        let first = query.sql.lines().next().unwrap();
        assert_eq!(first, format!("-- outbox.{}", query.name));
        let rendered = query.render(&Schema::default());
        assert!(rendered.starts_with(&format!("-- \"outbox\".{}", query.name)), "{rendered}");
        for word in ["Return", "--   $"] {
            let is_there = query.sql.contains(word) || query.params.is_empty();
            assert!(is_there, "{}: its header does not say {word}", query.name);
        }
    }
}

#[tokio::test]
async fn every_column_table_view_and_function_has_a_comment() {
    let db = Database::fresh().await;
    let uncommented = "
        SELECT coalesce(string_agg(name, ', '), '') FROM (
            SELECT c.relname || '.' || a.attname AS name
            FROM pg_class AS c JOIN pg_attribute AS a ON a.attrelid = c.oid
            WHERE c.relnamespace = 'outbox'::regnamespace AND c.relkind = 'r' AND a.attnum > 0
              AND NOT a.attisdropped
              AND col_description(c.oid, a.attnum) IS NULL
            UNION ALL
            SELECT relname FROM pg_class
            WHERE relnamespace = 'outbox'::regnamespace AND relkind IN ('r', 'v')
              AND obj_description(oid, 'pg_class') IS NULL
            UNION ALL
            SELECT relname FROM pg_class
            WHERE relnamespace = 'outbox'::regnamespace AND relkind = 'i' AND relname LIKE '%\\_idx'
              AND obj_description(oid, 'pg_class') IS NULL
            UNION ALL
            SELECT proname FROM pg_proc
            WHERE pronamespace = 'outbox'::regnamespace AND obj_description(oid, 'pg_proc') IS NULL
        ) AS uncommented";
    assert_eq!(db.value::<String>(uncommented).await, "");
}
