//! The procedures that delete many messages, with the export and the purge that they link to.

use std::time::Duration;

use outbox_tests::{Bucket, Function, Queue, eventually, program};
use serde_json::json;

use super::reader::blocks;
use super::untidy::{Fate, Untidy, usual};
use super::{counts, ids_and_statuses, steps};
use crate::operations::console::query;

const FILES: &str = "docs/guides/enqueue-file.md";

impl Untidy {
    /// Pastes the linked export with this connection. Returns the lines and the file that it
    /// prints, if any.
    async fn export_as(&self, url: &str) -> Option<(u64, String)> {
        let [export] = blocks(FILES, "Export messages");
        let ended = self.shell.paste(&format!("OUTBOX_DATABASE_URL='{url}'\n{export}")).await;
        let (n_lines, file) = ended.stdout.trim().split_once(' ')?;
        Some((n_lines.parse().unwrap(), file.to_owned()))
    }

    async fn export(&self) -> (u64, String) {
        self.export_as(&self.db.url_of("operator")).await.unwrap()
    }

    /// Checks that these files bring back exactly the deleted messages, in their order.
    async fn assert_restores(&self, files: &[String], fate: impl Fn(&str) -> Fate) {
        let [enqueue] = blocks(FILES, "Enqueue an export");
        let enqueue = enqueue.replace("FILE...", &files.join(" "));
        let n_left = self.unsent().await.len();
        self.shell.follow(&enqueue.replace("PRODUCER_URL", &self.db.url_of("app"))).await;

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

#[tokio::test]
async fn a_stale_backlog_is_saved_and_discarded_and_the_reminders_keep_their_times() {
    let [pause, count, filters, discard, resume] = steps("A backlog is too old");
    let untidy = Untidy::new("orders").await;
    let shell = &untidy.shell;
    shell.paste(&pause).await;
    untidy.claims_and_backoffs_end().await;
    untidy.relay().await;

    let counted = shell.follow(&count).await;
    assert!(counted.contains("order.placed.v2"), "{counted}");
    shell.follow(&filters).await;
    let (n_lines, file) = untidy.export().await;
    assert_eq!(counts(&counted), [n_lines]);
    assert!(shell.follow(&discard).await.contains(&format!("discarded {n_lines} messages")));
    assert_eq!(counts(&shell.paste(&count).await.stdout), [0]);
    shell.follow(&resume).await;

    let fate = |name: &str| {
        let is_kept = name.starts_with("emails") || name.contains("dead");
        let is_kept = is_kept || name.ends_with("scheduled") || name.ends_with("new");
        if is_kept { usual(name) } else { Fate::Deleted }
    };
    untidy.assert_fates(fate).await;
    untidy.assert_restores(&[file], fate).await;
}

#[tokio::test]
async fn two_rounds_save_and_discard_a_bad_releases_messages_and_the_good_ones_arrive() {
    let [pause, count, filters, discard_waiting, discard_dead, list, resume] =
        steps("A bad release");
    let untidy = Untidy::new("orders").await;
    let shell = &untidy.shell;
    // The first round doesn't see this message, as if its transaction were still open.
    let move_to = "UPDATE outbox.message SET destination = 'NAME' WHERE payload = 'v2 due 1'";
    untidy.db.run(&move_to.replace("NAME", "uncommitted")).await;
    shell.paste(&pause).await;
    untidy.claims_and_backoffs_end().await;

    let mut files = Vec::new();
    for expected in [[9, 2], [1, 0]] {
        assert_eq!(counts(&shell.paste(&count).await.stdout), expected);
        shell.follow(&filters).await;
        let (n_lines, file) = untidy.export().await;
        assert_eq!(n_lines, expected.iter().sum::<u64>());
        files.push(file);
        shell.paste(&discard_waiting).await;
        shell.paste(&discard_dead).await;
        untidy.db.run(&move_to.replace("NAME", "orders")).await;
        untidy.relay().await;
    }
    assert_eq!(counts(&shell.paste(&count).await.stdout), [0, 0]);
    assert_eq!(ids_and_statuses(&shell.follow(&list).await), [(2, "dispatched")]);
    shell.follow(&resume).await;

    let fate = |name: &str| {
        if name.starts_with("v2") && name != "v2 new" { Fate::Deleted } else { usual(name) }
    };
    untidy.assert_fates(fate).await;
    untidy.assert_restores(&files, fate).await;
}

#[tokio::test]
async fn an_export_that_fails_or_comes_too_early_does_not_print_the_count() {
    let [_, count, filters, _, _] = steps("A backlog is too old");
    let untidy = Untidy::new("orders").await;
    let operator = untidy.db.url_of("operator");
    assert_eq!(untidy.export_as(&operator).await, None, "no step has set the filters");

    untidy.shell.follow(&filters).await;
    assert_eq!(untidy.export_as(&untidy.db.url_of("app")).await, None, "it may not read payloads");

    // Two messages are still claimed.
    let (n_lines, _) = untidy.export().await;
    assert_eq!(counts(&untidy.shell.paste(&count).await.stdout), [n_lines - 2]);
}

#[tokio::test]
async fn old_dead_messages_are_saved_and_discarded_and_their_held_group_goes_on() {
    let [pause, count, filters, discard, resume] = steps("Discard many dead messages");
    let mut untidy = Untidy::new("orders").await;
    untidy.db.run("UPDATE outbox.message SET dead_at = now() WHERE payload LIKE 'v1 dead%'").await;
    untidy.rows = untidy.unsent().await;
    let shell = &untidy.shell;
    shell.paste(&pause).await;
    untidy.claims_and_backoffs_end().await;

    let counted = shell.follow(&count).await;
    assert!(counted.contains("2 held messages"), "{counted}");
    shell.follow(&filters).await;
    let (n_lines, file) = untidy.export().await;
    assert_eq!(counts(&counted), [n_lines]);
    shell.follow(&discard).await;
    shell.follow(&resume).await;

    let fate = |name: &str| match name {
        "v2 dead" | "v2 dead and holding" => Fate::Deleted,
        "v2 held 1" | "v2 held 2" => Fate::Arrives,
        _ => usual(name),
    };
    untidy.assert_fates(fate).await;
    untidy.assert_restores(&[file], fate).await;
}

#[tokio::test]
async fn a_replay_to_the_wrong_destination_is_taken_back_and_the_live_messages_arrive() {
    let [pause, cancel, count, discard, list, resume] = steps("A replay went to the wrong");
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
    let [cancel, count, discard, list] =
        [cancel, count, discard, list].map(|it| it.replace("ID", &id.to_string()));

    assert!(shell.follow(&pause).await.contains("to orders"));
    let cancelled = shell.follow(&cancel).await;
    assert!(cancelled.contains("1 copy still waits"), "{cancelled}");
    assert!(cancelled.contains(&format!("discard --pending --tried --replay {id}")), "{cancelled}");
    let counted = shell.follow(&count).await;
    assert!(counted.contains("cancelled") && counts(&counted) == [1], "{counted}");
    shell.follow(&discard).await;
    assert_eq!(ids_and_statuses(&shell.paste(&list).await.stdout), []);
    shell.follow(&resume).await;

    untidy.assert_fates(usual).await;
}

/// The reader follows the link for a failing purge job, and then meets a full disk in that shell.
#[tokio::test]
async fn every_purge_archives_what_it_deletes_and_takes_only_sent_messages() {
    let [check_as_deployed, purge_as_deployed] =
        blocks("docs/operating/archive.md", "Purge by hand");
    let [invoke, check, purge] = steps("Table bloat");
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
