//! Runs the commands and settings of each recipe in `docs/guides/recipes.md`.

use outbox_tests::{Database, Process, Queue, Topic};

use super::command;
use super::replay::{reply, sent};
use crate::repository::markdown::page;

/// The code lines of the recipe whose heading starts with `heading`.
fn recipe<const N: usize>(heading: &str) -> [String; N] {
    let page = page("docs/guides/recipes.md");
    let section = page.split("\n## ").find(|section| section.starts_with(heading)).unwrap();
    let code = section.split("```").skip(1).step_by(2).flat_map(|block| block.lines().skip(1));
    let lines: Vec<_> = code.map(|line| line.trim_start_matches("outbox ").to_owned()).collect();
    lines.try_into().unwrap()
}

async fn relay(db: &Database, destinations: &str) {
    let mut relay = command(&db.url(), &["relay", "--until-drained"]);
    relay.env("OUTBOX_DESTINATIONS", destinations).env("AWS_ENDPOINT_URL", Queue::endpoint_url());
    let ended = Process::start(relay).ended().await;
    // The exit code is 1 if a paused destination has messages.
    assert!(matches!(ended.code, Some(0 | 1)), "{}", ended.output);
}

#[tokio::test]
async fn a_second_team_gets_new_events_by_a_topic_and_old_ones_by_a_replay() {
    let [topic_only, with_history, replay] = recipe("A second team");
    let (db, topic, first, second) =
        tokio::join!(Database::fresh(), Topic::standard(), Queue::standard(), Queue::standard());
    topic.deliver_to(&first).await;
    topic.deliver_to(&second).await;
    let filled =
        |text: &str| text.replace("TOPIC_ARN", topic.arn()).replace("QUEUE_URL", second.url());
    sent(&db, 2).await;
    // This one was a reminder, enqueued long before it was sent.
    db.run("UPDATE outbox.message SET created_at = now() - interval '30 days' WHERE id = 1").await;
    db.pending(1).await;
    db.run(
        "UPDATE outbox.message SET message_type = CASE id WHEN 1 THEN 'order.paid.v1' ELSE 'order.placed.v1' END;
         INSERT INTO outbox.message (destination, message_type, payload, dispatched_at) VALUES ('orders', 'order.audited.v1', '{}', now())",
    )
    .await;
    relay(&db, &filled(&topic_only)).await;
    let (live, same) = (first.received(1).await, second.received(1).await);
    assert_eq!(live[0].message_id, same[0].message_id);

    assert_eq!(reply(&db, &replay, 0).await["replayed"], 3);
    relay(&db, &filled(&with_history)).await;
    let history = second.received(3).await;
    assert_eq!(history.iter().filter(|it| it.message_id == live[0].message_id).count(), 1);
}

#[tokio::test]
async fn a_paused_backfill_delays_no_live_message_of_its_queue_or_group() {
    let [destinations, pause] = recipe("A backfill");
    let (db, queue) = tokio::join!(Database::fresh(), Queue::standard());
    db.insert(20, "'orders-backfill'", "'g'").await;
    let live = db.insert(1, "'orders'", "'g'").await[0];
    reply(&db, &pause, 0).await;
    let destinations = destinations.replace("QUEUE_URL", queue.url());
    relay(&db, &destinations).await;
    assert_eq!((db.status(live).await.as_str(), db.count("pending").await), ("dispatched", 20));

    reply(&db, "resume orders-backfill --reason night", 0).await;
    relay(&db, &destinations).await;
    assert_eq!(queue.received(21).await.len(), 21);
}

#[tokio::test]
async fn tenants_share_a_fair_queue_and_can_be_listed_separately() {
    let [destinations, enqueue, list] = recipe("Tenants");
    let (db, queue) = tokio::join!(Database::fresh(), Queue::standard());
    db.run(&enqueue).await;
    db.run(&enqueue.replace("tenant-a", "tenant-b")).await;
    relay(&db, &destinations.replace("QUEUE_URL", queue.url())).await;
    assert!(queue.received(2).await.iter().all(|it| it.attributes.contains_key("tenant")));
    let listed = reply(&db, &list, 0).await.to_string();
    assert!(listed.contains("tenant-a") && !listed.contains("tenant-b"), "{listed}");
}
