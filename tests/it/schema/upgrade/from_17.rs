//! Upgrading from schema version 17, the last without `outbox.cancel`.

use tokio_postgres::NoTls;
use url::Url;

use super::{Tool, at_version};
use crate::database::roles::{connect_as, refused};

/// With psql, because the repairs of `outbox migrate` would hide a mistake in the migration.
#[tokio::test]
async fn a_login_with_direct_grants_can_still_enqueue_and_only_the_producer_role_may_cancel() {
    let db = at_version(17).await;
    let url = db.url_as("pg_read_all_stats").await;
    let login = Url::parse(&url).unwrap().username().to_owned();
    db.run(&format!(
        "GRANT USAGE ON SCHEMA outbox TO {login};
         GRANT INSERT, SELECT (id, message_id, destination) ON outbox.message TO {login};
         GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA outbox TO {login}"
    ))
    .await;
    let (direct, connection) = tokio_postgres::connect(&url, NoTls).await.unwrap();
    tokio::spawn(connection);
    let enqueue =
        "SELECT outbox.enqueue('orders', 't', 'p', NULL, '6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d')";
    let prepared = direct.prepare(enqueue).await.unwrap();
    let first: i64 = direct.query_one(&prepared, &[]).await.unwrap().get(0);

    Tool::Psql.upgrade(&db).await.unwrap();
    assert_eq!(direct.query_one(&prepared, &[]).await.unwrap().get::<_, i64>(0), first);
    refused(&direct, "SELECT outbox.cancel(1)").await;
    let producer = connect_as(&db, "outbox_producer").await;
    let change = outbox_producer::cancel(&producer, first).await.unwrap();
    assert_eq!(change, outbox_producer::Change::Done);
}

#[tokio::test]
async fn the_upgrade_raises_the_autovacuum_cost_limit_unless_the_owner_has_set_one() {
    let limit = "SELECT option_value FROM pg_class, pg_options_to_table(reloptions)
                 WHERE oid = 'outbox.message'::regclass AND option_name = 'autovacuum_vacuum_cost_limit'";
    let (untouched, tuned) = (at_version(17).await, at_version(17).await);
    tuned.run("ALTER TABLE outbox.message SET (autovacuum_vacuum_cost_limit = 300)").await;
    for (db, expected) in [(untouched, "1000"), (tuned, "300")] {
        Tool::Psql.upgrade(&db).await.unwrap();
        assert_eq!(db.value::<String>(limit).await, expected);
    }
}
