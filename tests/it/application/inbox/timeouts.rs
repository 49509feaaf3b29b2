//! The deadline that an inbox gives to Postgres.

use std::time::Duration;

use outbox_store::{SCHEMA_VERSION, Schema, upgrade_sql};

use super::{batch, counts, event, execute, in_a_minute, inbox};
use crate::schema::upgrade::at_version;

/// The first message sets the session's timeouts. The second fails unless its lower one is kept,
/// and the higher one and the missing one are lowered to the minute that is left.
const MESSAGES: [&str; 2] = [
    "SET statement_timeout = '20s'; SET lock_timeout = '1d'",
    "DO $$ BEGIN
        ASSERT current_setting('statement_timeout') = '20s';
        ASSERT current_setting('lock_timeout')::interval BETWEEN '1 ms' AND '30 s';
        ASSERT current_setting('idle_in_transaction_session_timeout')::interval BETWEEN '1 ms' AND '60 s';
     END $$",
];

#[tokio::test]
async fn the_deadline_only_lowers_timeouts_before_and_after_the_upgrade() {
    let db = at_version(23).await;
    db.run("REVOKE EXECUTE ON FUNCTION set_config FROM PUBLIC").await;
    let url = db.url_as("outbox_consumer").await;

    for upgrade in [String::new(), upgrade_sql(&Schema::default(), 23, SCHEMA_VERSION)] {
        db.run(&upgrade).await;
        let inbox = inbox(&url).keeping(Duration::from_micros(1));
        let response = inbox.consume(event(&batch(MESSAGES)), in_a_minute(), execute).await;
        assert_eq!(response.counts, counts(2, 0, 0, 0));
        // The purge after the first message has worked too.
        assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.inbox").await, 1);
    }
    let may_call = "SELECT has_function_privilege('outbox_consumer', 'outbox.limit_time'::regproc::oid, 'EXECUTE')";
    assert!(db.value::<bool>(may_call).await);
}
