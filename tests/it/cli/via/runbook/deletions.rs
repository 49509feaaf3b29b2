//! The procedures that delete many messages, and the purge.

use std::time::Duration;

use outbox_tests::{Bucket, Function, Queue, eventually, program};
use serde_json::json;

use super::untidy::{Fate, Untidy, usual};
use super::{RUNBOOK, blocks, enqueue_saved, ids_and_statuses, steps};
use crate::operations::console::query;

const DISCARD_MANY: &str = "Discard many messages";

impl Untidy {
    /// Pastes a discard with a new file name for each round. Returns how many messages it deleted.
    async fn discard(&self, block: &str, round: u32) -> usize {
        let n_before = self.unsent().await.len();
        self.shell.paste(&block.replace(".ndjson", &format!("-{round}.ndjson"))).await;
        n_before - self.unsent().await.len()
    }

    /// Checks that the saved files bring back exactly the deleted messages, in their order.
    async fn assert_restores(&self, fate: impl Fn(&str) -> Fate) {
        let n_left = self.unsent().await.len();
        self.shell.follow(&enqueue_saved("*.ndjson", &self.db)).await;

        let restored = self.unsent().await.split_off(n_left);
        let deleted: Vec<_> =
            self.rows.iter().filter(|it| fate(&it.name) == Fate::Deleted).collect();
        assert_eq!(restored.len(), deleted.len(), "{restored:#?}");
        for (restored, deleted) in restored.iter().zip(deleted) {
            assert_eq!(
                (&restored.name, &restored.message_id),
                (&deleted.name, &deleted.message_id)
            );
            if deleted.name.ends_with("scheduled") {
                assert_eq!(restored.available_at, deleted.available_at);
            }
        }
    }
}

fn after_a_stale_backlog(name: &str) -> Fate {
    let is_kept = name.starts_with("emails") || name.contains("dead");
    let is_kept = is_kept || name.ends_with("scheduled") || name.ends_with("new");
    if is_kept { usual(name) } else { Fate::Deleted }
}

#[tokio::test]
async fn a_stale_backlog_is_saved_and_discarded_and_the_reminders_keep_their_times() {
    let [pause, _, _, discard, _, _, resume] = steps(DISCARD_MANY);
    let untidy = Untidy::new("orders").await;
    let shell = &untidy.shell;
    shell.follow(&pause).await;
    untidy.claims_and_backoffs_end().await;
    untidy.relay().await;

    shell.follow(&discard).await;
    assert_eq!(untidy.discard(&discard, 2).await, 0);
    shell.follow(&resume).await;

    untidy.assert_fates(after_a_stale_backlog).await;
    untidy.assert_restores(after_a_stale_backlog).await;
}

#[tokio::test]
async fn a_discard_that_comes_too_early_is_finished_with_a_second_file_and_keeps_the_first() {
    let [pause, _, _, discard, _, _, resume] = steps(DISCARD_MANY);
    let untidy = Untidy::new("orders").await;
    let shell = &untidy.shell;
    shell.follow(&pause).await;
    shell.paste(&discard).await; // Some messages are still claimed or retrying.
    untidy.claims_and_backoffs_end().await;

    let left = untidy.unsent().await;
    assert_eq!(shell.paste(&discard).await.code, Some(2), "the file exists");
    assert_eq!(untidy.unsent().await, left);
    assert!(untidy.discard(&discard, 2).await >= 4);
    shell.follow(&resume).await;

    untidy.assert_fates(after_a_stale_backlog).await;
    untidy.assert_restores(after_a_stale_backlog).await;
}

#[tokio::test]
async fn two_rounds_save_and_discard_a_bad_releases_messages_and_the_good_ones_arrive() {
    let [pause, discard_waiting, discard_dead, _, _, list, resume] = steps(DISCARD_MANY);
    let untidy = Untidy::new("orders").await;
    let shell = &untidy.shell;
    // The first round doesn't see this message, as if its transaction were still open.
    let move_to = "UPDATE outbox.message SET destination = 'NAME' WHERE payload = 'v2 due 1'";
    untidy.db.run(&move_to.replace("NAME", "uncommitted")).await;
    shell.follow(&pause).await;
    // The page doesn't wait for retries here.
    untidy.db.expire_leases().await;

    for (round, n_waiting, n_dead) in [(1, 9, 2), (2, 1, 0), (3, 0, 0)] {
        assert_eq!(untidy.discard(&discard_waiting, round).await, n_waiting);
        assert_eq!(untidy.discard(&discard_dead, round).await, n_dead);
        untidy.db.run(&move_to.replace("NAME", "orders")).await;
        untidy.relay().await;
    }
    assert_eq!(ids_and_statuses(&shell.follow(&list).await), [(2, "dispatched")]);
    shell.follow(&resume).await;

    let fate = |name: &str| {
        if name.starts_with("v2") && name != "v2 new" { Fate::Deleted } else { usual(name) }
    };
    untidy.assert_fates(fate).await;
    untidy.assert_restores(fate).await;
}

#[tokio::test]
async fn old_dead_messages_are_saved_and_discarded_and_their_held_group_goes_on() {
    let [pause, _, _, _, discard, _, resume] = steps(DISCARD_MANY);
    let mut untidy = Untidy::new("orders").await;
    untidy.db.run("UPDATE outbox.message SET dead_at = now() WHERE payload LIKE 'v1 dead%'").await;
    untidy.rows = untidy.unsent().await;
    let shell = &untidy.shell;
    shell.follow(&pause).await;
    untidy.db.expire_leases().await;

    // A dry run prints what the confirmation shows.
    let counted = shell.follow(&format!("{discard} --dry-run")).await;
    assert!(counted.contains("2 held messages"), "{counted}");
    shell.follow(&discard).await;
    shell.follow(&resume).await;

    let fate = |name: &str| match name {
        "v2 dead" | "v2 dead and holding" => Fate::Deleted,
        "v2 held 1" | "v2 held 2" => Fate::Arrives,
        _ => usual(name),
    };
    untidy.assert_fates(fate).await;
    untidy.assert_restores(fate).await;
}

#[tokio::test]
async fn a_replay_to_the_wrong_destination_is_taken_back_and_the_live_messages_arrive() {
    let [pause, cancel, discard, check, resume] = steps("A replay went to the wrong");
    let untidy = Untidy::new("orders").await;
    let (db, shell) = (&untidy.db, &untidy.shell);
    db.insert(3, "'audit'", "'v1-busy'").await;
    db.run("UPDATE outbox.message SET dispatched_at = now() WHERE destination = 'audit'").await;
    let store = db.store();
    let replay = json!({"command": "replay", "destination": "audit", "to": "orders", "ids": "same", "rate": 1, "reason": "r"});
    let id = query(&store, replay).await["id"].clone();
    let step = json!({"command": "continue_replay", "id": id});
    eventually("a copy", async || {
        (query(&store, step.clone()).await["replayed"] != 0).then_some(())
    })
    .await;
    let [cancel, discard, check] =
        [cancel, discard, check].map(|it| it.replace("ID", &id.to_string()));

    assert!(shell.follow(&pause).await.contains("to orders"));
    let cancelled = shell.follow(&cancel).await;
    assert!(cancelled.contains("1 copy still waits"), "{cancelled}");
    assert!(cancelled.contains(&format!("discard --pending --tried --replay {id}")), "{cancelled}");
    let checked = shell.paste(&check).await.stdout;
    let rows = ids_and_statuses(&checked);
    assert!(matches!(rows[..], [(_, "cancelled"), (_, "due" | "scheduled")]), "{checked}");
    shell.follow(&discard).await;
    let checked = shell.paste(&check).await.stdout;
    assert!(matches!(ids_and_statuses(&checked)[..], [(_, "cancelled")]), "{checked}");
    shell.follow(&resume).await;

    untidy.assert_fates(usual).await;
}

/// The reader follows the link for a failing purge job, and then meets a full disk in that shell.
#[tokio::test]
async fn every_purge_archives_what_it_deletes_and_takes_only_sent_messages() {
    let [check_as_deployed, purge_as_deployed] =
        blocks("docs/operating/archive.md", "Purge by hand");
    let [invoke, check, purge] = blocks(RUNBOOK, "Table bloat");
    let (untidy, bucket) = tokio::join!(Untidy::new("orders"), Bucket::create());
    let (db, shell) = (&untidy.db, &untidy.shell);
    let (url, aws) = (db.url_of("operator"), Queue::endpoint_url());
    let sent_days_ago = async |name: &str, days: u32| {
        let ago = format!("now() - interval '{days} days'");
        let change = format!("created_at = {ago}, dispatched_at = {ago}");
        db.run(&format!("UPDATE outbox.message SET {change} WHERE payload = '{name}'")).await;
    };
    let n_archived = async || bucket.objects().await.into_values().flatten().count();
    db.insert(1, "'audit'", "NULL").await;
    db.set_payloads("'audit'", "destination = 'audit'").await;
    for (name, days) in [("audit", 40), ("v1 sent", 10), ("v2 sent", 10)] {
        sent_days_ago(name, days).await;
    }

    assert!(invoke.contains("STACK-purge") && !invoke.contains("--payload"), "{invoke}");
    let mut job = program("purge");
    job.env("OUTBOX_DATABASE_URL", &url).env("AWS_ENDPOINT_URL", &aws);
    job.env("OUTBOX_RETENTION_HOURS", "720").env("OUTBOX_ARCHIVE", bucket.archive_url());
    let job = Function::start(job).await;
    assert_eq!(job.invoke(&json!({}), Duration::from_mins(1)).await.unwrap()["purged"], 1);

    sent_days_ago("v1 sent", 40).await;
    shell
        .follow(&format!(
            "unset OUTBOX_VIA; export OUTBOX_DATABASE_URL='{url}' AWS_ENDPOINT_URL={aws}"
        ))
        .await;
    let archives = format!("would archive them at {}", bucket.archive_url());
    for (check, purge, n_left) in [(check_as_deployed, purge_as_deployed, 1), (check, purge, 0)] {
        let checked = shell.follow(&check).await;
        assert!(checked.contains(&archives), "{checked}");
        shell.follow(&purge).await;
        assert_eq!(db.count("dispatched").await, n_left);
        assert_eq!(n_archived().await, 3 - usize::try_from(n_left).unwrap());
    }
    untidy.assert_fates(usual).await;
}
