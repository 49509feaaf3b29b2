//! The switch from a poller.

use outbox_tests::{Database, Queue};
use serde_json::json;

use super::{Load, PAGE, POLLERS_TABLE, enqueued, shell};
use crate::cli::via::runbook::reader::blocks;

const POLL: &str = "WITH sent AS (UPDATE outbox_messages SET processed_at = now() WHERE processed_at IS NULL RETURNING *)
                    SELECT coalesce(array_agg(payload::bigint ORDER BY id), '{}') FROM sent";

#[tokio::test]
async fn under_load_a_switch_the_way_back_and_a_second_switch_send_each_message_once_in_order() {
    let (db, queue) = tokio::join!(Database::fresh(), Queue::fifo());
    db.run(POLLERS_TABLE).await;
    let [pause, test, switch, _, _, resume] = blocks(PAGE, "Steps");
    let [_, back, _] = blocks(PAGE, "Going back");
    let (shell, load, mut sent) = (shell(&db.url()), Load::default(), Vec::new());
    let destinations = json!({ "orders": queue.url() });
    let run = format!(
        "AWS_ENDPOINT_URL={} OUTBOX_DESTINATIONS='{destinations}' outbox relay --until-drained",
        Queue::endpoint_url()
    );
    let relay = async || {
        let ended = shell.paste(&run).await;
        assert!(ended.code == Some(0) || ended.output.contains("is paused"), "{}", ended.output);
        queue.received(0).await.into_iter().map(|it| it.body.parse::<i64>().unwrap())
    };
    let poll = async || db.value::<Vec<i64>>(POLL).await;

    let steps = async {
        for is_last in [false, true] {
            sent.extend(poll().await);
            shell.follow(&pause).await;
            load.goes_on().await;
            shell.follow(&format!("{test} && {switch}")).await;
            load.goes_on().await;
            sent.extend(relay().await);
            sent.extend(poll().await);
            shell.follow(&resume).await;
            assert!(poll().await.is_empty(), "a poller that still runs finds nothing new");
            if !is_last {
                shell.follow(&back).await;
                load.goes_on().await;
                sent.extend(relay().await);
            }
        }
    };
    load.during(&db.config(), "outbox_messages", steps).await;
    sent.extend(relay().await);
    load.assert_each_once_in_order(&sent);
}

#[tokio::test]
async fn a_backlog_that_is_handed_over_goes_first_and_keeps_the_order_within_a_transaction() {
    let db = Database::fresh().await;
    let insert = "INSERT INTO outbox_messages (type, payload) VALUES";
    db.run(&format!("{POLLERS_TABLE}; {insert} ('t', '0')")).await;
    db.run(POLL).await;
    db.run(&format!("{insert} ('t', '1'), ('t', '2')")).await;
    db.run("UPDATE outbox_messages SET type = 'moved' WHERE payload = '1'").await;
    let [_, _, switch, ..] = blocks::<6>(PAGE, "Steps");
    let [hand_over, _] = blocks(PAGE, "The old table");
    shell(&db.url()).follow(&format!("{switch} -c '{hand_over}'")).await;
    db.run(&format!("{insert} ('t', '3'); {hand_over}")).await;
    assert_eq!(enqueued(&db.client).await, [1, 2, 3]);
}
