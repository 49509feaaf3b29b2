//! `resume NAME --target ARN` through the admin function.

use outbox_tests::Database;
use outbox_tests::LambdaAnswer::Run;

use super::{admin, via};
use crate::relay::kept_target::refusals;

const OLD: &str = "arn:aws:sns:eu-west-1:111122223333:orders";
const NEW: &str = "arn:aws:sns:eu-west-1:444455556666:orders";

#[tokio::test]
async fn a_new_target_is_accepted_in_the_operators_name_and_a_pause_stays() {
    let db = Database::fresh().await;
    let (_function, lambda) = admin(&db.url_as("outbox_admin").await, &[], &[Run]).await;
    assert_eq!([refusals(&db, OLD).await, refusals(&db, NEW).await], [0, 1]);
    crate::operations::pause(&db.store(), "orders", "dana", "incident").await;

    let accept = format!("resume orders --target {NEW} --reason moved");
    let ended = via(&lambda, &accept).await;
    assert_eq!(ended.code, Some(0), "{}", ended.output);
    for text in [&format!("in place of {OLD}"), "still paused: orders, by dana"] {
        assert!(ended.stdout.contains(text), "{}", ended.output);
    }
    assert_eq!(via(&lambda, &accept).await.code, Some(1));
    assert_eq!([refusals(&db, OLD).await, refusals(&db, NEW).await], [1, 0]);
    assert_eq!(db.value::<i64>("SELECT count(paused_at) FROM outbox.destination").await, 1);

    let actor = "SELECT string_agg(actor, '; ') FROM outbox.audit WHERE action = 'accept_target'";
    let actor: String = db.value(actor).await;
    assert!(actor.starts_with("ada@laptop via admin function") && !actor.contains(';'), "{actor}");
}
