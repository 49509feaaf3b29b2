//! Which logins the admin function admits to an outbox.

use outbox_tests::Database;
use serde_json::json;

use super::{IAM, admin, assert_refused, deploy, migrate, url_without_password};
use crate::function::MINUTE;
use crate::function::sources::{QUERY, tenants};

async fn is_admitted(db: &Database, login: &str, schema: &str) -> bool {
    db.value(&format!("SELECT has_schema_privilege('{login}', '{schema}', 'USAGE')")).await
}

#[tokio::test]
async fn an_application_is_admitted_even_if_it_has_its_role_from_another_outbox() {
    let db = Database::fresh().await;
    let shop = db.stranger_as("outbox_producer").await;
    let other = db.stranger_as("outbox_producer").await;
    let both = [("OUTBOX_MIGRATION_PRODUCERS", &*shop), ("OUTBOX_MIGRATION_CONSUMERS", &*shop)];
    let (function, _secret) = admin(&db.url_as("outbox_admin").await, &db.url(), &both).await;
    let check = json!({ "command": "migrate", "check": true });
    let planned = function.invoke(&check, MINUTE).await.unwrap();
    assert!(planned["ready"] == false && !is_admitted(&db, &shop, "outbox").await, "{planned}");

    assert_eq!(migrate(&function).await.unwrap()["logins"], planned["logins"]);
    assert!(is_admitted(&db, &shop, "outbox").await && !is_admitted(&db, &other, "outbox").await);
    assert_eq!(deploy(&function).await.unwrap()["changed"], 0);
}

#[tokio::test]
async fn with_sources_an_application_is_admitted_only_to_a_new_outbox() {
    let db = tenants(&["acme"]).await;
    db.run("INSERT INTO public.tenant VALUES ('new', 'new')").await;
    let shop = db.stranger_as("pg_monitor").await;
    let settings = [("OUTBOX_SOURCES", QUERY), ("OUTBOX_MIGRATION_PRODUCERS", &*shop)];
    let (function, _secret) = admin(&db.url_as("outbox_admin").await, &db.url(), &settings).await;
    deploy(&function).await.unwrap();
    assert!(is_admitted(&db, &shop, "new").await && !is_admitted(&db, &shop, "acme").await);

    db.run(&format!("REVOKE USAGE ON SCHEMA new FROM {shop}")).await;
    assert_eq!(deploy(&function).await.unwrap()["changed"], 0);
    assert!(!is_admitted(&db, &shop, "new").await);
}

#[tokio::test]
async fn a_sources_relay_is_admitted_to_its_own_outbox_and_not_to_a_swapped_one() {
    let db = tenants(&["acme", "globex"]).await;
    let relay = db.stranger_as("outbox_relay").await;
    db.run(&format!("UPDATE public.tenant SET relay_user = '{relay}' WHERE name = 'acme'")).await;
    let url = url_without_password(&db, &db.stranger_as("outbox_admin").await);
    let settings = [IAM[0], IAM[1], ("OUTBOX_SOURCES", QUERY)];
    let migrate = async |source: &str| {
        // A running function would remember the list for some seconds.
        let (function, _secret) = admin(&url, &db.url(), &settings).await;
        function.invoke(&json!({ "command": "migrate", "source": source }), MINUTE).await
    };
    for source in ["acme", "globex"] {
        migrate(source).await.unwrap();
    }
    db.run("UPDATE public.tenant SET schema = CASE name WHEN 'acme' THEN 'globex' ELSE 'acme' END")
        .await;
    assert_refused(migrate("acme").await, "wrong_source", "spare name");
    assert!(is_admitted(&db, &relay, "acme").await && !is_admitted(&db, &relay, "globex").await);
}
