//! The view gives each login the privileges that it had on the old table, and no more.

use outbox_tests::Database;
use tokio_postgres::Client;

use super::{ALL, QUARKUS};
use crate::database::roles::{connect_as, refused};

/// Connects as a new login that has only these privileges.
async fn app(db: &Database, privileges: &str) -> Client {
    let client = connect_as(db, "pg_read_all_stats").await;
    let login: String = client.query_one("SELECT session_user::text", &[]).await.unwrap().get(0);
    db.run(&format!("GRANT {privileges} TO {login}")).await;
    client
}

#[tokio::test]
async fn the_insert_privilege_carries_over_to_the_view_and_allows_nothing_else() {
    for shape in ALL {
        let db = shape.prepared().await;
        let app = app(&db, &format!("INSERT ON {}", shape.table)).await;
        db.run(&shape.sql("-switch")).await;
        app.batch_execute(&shape.insert(1, 1)).await.unwrap();
        assert_eq!(db.count("pending").await, 1);
        for sql in [
            "SELECT outbox.enqueue('orders', 't', '{}')",
            "SELECT count(*) FROM outbox.message",
            "SELECT * FROM migrate_in.route",
            &format!("SELECT {} FROM {}", shape.payload, shape.table),
            &format!("DELETE FROM {}", shape.table),
        ] {
            refused(&app, sql).await;
        }
    }
}

#[tokio::test]
async fn column_privileges_carry_over_to_the_view() {
    let db = QUARKUS.prepared().await;
    let quarkus = app(&db, "INSERT, DELETE, SELECT (id) ON public.outboxevent").await;
    let reader = app(&db, "SELECT (id) ON public.outboxevent").await;
    db.run(&QUARKUS.sql("-switch")).await;
    quarkus.batch_execute(&QUARKUS.insert(1, 1)).await.unwrap();
    quarkus.batch_execute("DELETE FROM outboxevent WHERE id = gen_random_uuid()").await.unwrap();
    assert_eq!(quarkus.query("SELECT id FROM outboxevent", &[]).await.unwrap().len(), 1);
    refused(&quarkus, "SELECT payload FROM outboxevent").await;
    refused(&reader, &QUARKUS.insert(1, 1)).await;
}

/// The functions run as the owner, so a trigger on another table would bypass the
/// view.
#[tokio::test]
async fn a_login_cannot_attach_the_views_trigger_functions_to_its_own_table() {
    for shape in ALL {
        let db = shape.switched().await;
        db.run("CREATE SCHEMA of_all; GRANT ALL ON SCHEMA of_all TO PUBLIC; GRANT USAGE ON SCHEMA migrate_in TO PUBLIC")
            .await;
        let app = app(&db, "outbox_producer").await;
        app.batch_execute("CREATE TABLE of_all.mine (id uuid)").await.unwrap();
        let functions = "SELECT p.oid::regprocedure::text FROM pg_proc AS p
                         WHERE p.pronamespace = 'migrate_in'::regnamespace AND p.prosecdef
                           AND p.proconfig = '{\"search_path=pg_catalog, pg_temp\"}'";
        let functions = db.client.query(functions, &[]).await.unwrap();
        assert_eq!(functions.len(), 2, "one for INSERT and one for DELETE");
        for function in functions {
            let function: String = function.get(0);
            let create =
                "CREATE TRIGGER mine BEFORE INSERT ON of_all.mine FOR EACH ROW EXECUTE FUNCTION";
            refused(&app, &format!("{create} {function}")).await;
        }
        app.batch_execute("DROP TABLE of_all.mine").await.unwrap();
    }
}

/// A session's `search_path` must not shadow anything that the view's functions call.
#[tokio::test]
async fn a_producers_search_path_does_not_matter() {
    for shape in ALL {
        let db = shape.switched().await;
        db.run(
            "CREATE SCHEMA evil;
             CREATE FUNCTION evil.octet_length(text) RETURNS integer LANGUAGE plpgsql AS $$ BEGIN RAISE 'evil'; END $$;
             CREATE FUNCTION evil.left(text, integer) RETURNS text LANGUAGE plpgsql AS $$ BEGIN RAISE 'evil'; END $$;
             CREATE FUNCTION evil.now() RETURNS timestamptz LANGUAGE sql AS $$ SELECT pg_catalog.now() $$",
        )
        .await;
        for path in ["''", "evil, pg_catalog"] {
            let client = db.connect().await;
            client.batch_execute(&format!("SET search_path = {path}")).await.unwrap();
            client.batch_execute(&shape.insert(1, 1)).await.unwrap();
        }
        assert_eq!(db.count("pending").await, 2);
    }
}
