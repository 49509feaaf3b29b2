//! Without `ordered_groups`, which is the default unless the target is FIFO, a group is only a
//! label: no message waits for another.
//!
//! The *bookmark* records where the unsent messages start, so that scans can skip older rows. A
//! *wake* is a small SQS message that starts a relay run.

use std::collections::BTreeSet;
use std::time::Duration;

use outbox::{Destinations, RunPolicy};
use outbox_engine::{FullReport, Relay};
use outbox_ops::Shown;
use outbox_publish::AwsPublisher;
use outbox_store::{NotSentReason as Reason, Quota, Store};
use outbox_tests::endpoint::{Answer, Endpoint, Gate};
use outbox_tests::{Database, late_retries};
use serde_json::json;
use tokio_util::sync::CancellationToken;

use crate::operations::run_as;
use crate::relay::bookmark::{catch_up, undisturbed_database};
use crate::relay::claim::{ids, quota, try_claim_of};

/// A relay with two fair queues. The groups of `orders` are always ordered, and those of `jobs`
/// only if `is_ordered`.
struct Rig {
    db: Database,
    endpoint: Endpoint,
    /// Has only the relay's privileges.
    store: Store,
    is_ordered: bool,
    /// The option `on_dead` of `orders`.
    on_dead: &'static str,
}

impl Rig {
    async fn new() -> Self {
        Self::on(Database::fresh().await).await
    }

    async fn on(db: Database) -> Self {
        let store = db.store_as(&db.url_as("outbox_relay").await);
        Self { db, endpoint: Endpoint::start(), store, is_ordered: false, on_dead: "continue" }
    }

    fn destinations(&self) -> Destinations {
        let all = json!({
            "jobs": { "target": self.endpoint.queue_url("jobs"), "fair": true, "ordered_groups": self.is_ordered.then_some(true) },
            "orders": { "target": self.endpoint.queue_url("orders"), "fair": true, "ordered_groups": true, "on_dead": self.on_dead },
        });
        Destinations::from_json(&all.to_string()).unwrap()
    }

    /// One run of a new relay, in which no failed message is retried.
    async fn run(&self) -> FullReport {
        let policy = RunPolicy { batch_size: 100, ..late_retries() };
        let publisher = AwsPublisher::new(&self.endpoint.sdk_config());
        let relay =
            Relay::new(self.store.clone(), publisher, self.destinations(), policy, "test".into());
        relay.run_for(Duration::ZERO, None, &CancellationToken::new()).await.unwrap()
    }

    async fn set(&self, columns: &str, condition: &str) {
        self.db.run(&format!("UPDATE outbox.message SET {columns} WHERE {condition}")).await;
    }

    async fn unsent(&self) -> Vec<i64> {
        let ids = "SELECT id FROM outbox.message WHERE dispatched_at IS NULL ORDER BY id";
        self.db.value(&format!("SELECT ARRAY({ids})")).await
    }

    fn configured_store(&self) -> Store {
        self.store.clone().for_destinations(&self.destinations())
    }

    /// Rounded up, so that the test's own time doesn't matter.
    async fn minutes_to_wake(&self) -> Option<u64> {
        let wake = self.configured_store().next_wake(&names(), None, 0).await.unwrap();
        wake.map(|it| it.delay.as_secs().div_ceil(60))
    }
}

fn names() -> [String; 2] {
    ["jobs", "orders"].map(str::to_owned)
}

const DELAYED: &str = "available_at = now() + interval '1 hour'";
const RETRYING: &str = "first_failed_at = now(), available_at = now() + interval '30 minutes'";
const LEASED: &str = "locked_until = now() + interval '10 minutes'";
const HOLDING: &str = "dead_at = now(), dead_reason = 'refused', holds_group = true";

#[tokio::test]
async fn a_waiting_message_holds_back_its_group_only_where_groups_are_ordered() {
    let rig = Rig { on_dead: "hold", ..Rig::new().await };
    for state in [DELAYED, RETRYING, LEASED, HOLDING] {
        rig.db.run("TRUNCATE outbox.message RESTART IDENTITY").await;
        rig.db.insert(2, "'orders'", "'tenant'").await;
        rig.db.insert(250, "'jobs'", "'tenant'").await;
        rig.set(state, "id IN (1, 3, 100)").await;
        assert_eq!(rig.run().await.counts.claimed, 248, "{state}");
        assert_eq!(rig.unsent().await, [1, 2, 3, 100], "{state}");
    }
    assert!(rig.endpoint.accepted().iter().all(|it| it.group_id.as_deref() == Some("tenant")));
    let holding = "SELECT array_agg(id) FROM outbox.message WHERE holds_group";
    assert_eq!(rig.db.value::<Vec<i64>>(holding).await, [1], "status must report no other hold");
}

#[tokio::test]
async fn a_failed_or_dead_message_does_not_block_the_rest_of_its_claim() {
    let rig = Rig::new().await;
    rig.db.insert(40, "'jobs'", "'tenant'").await;
    rig.db.set_payloads("''", "id = 1").await;
    rig.endpoint.answer_next([Answer::fail(["2"], "InternalError")]);
    let counts = rig.run().await.counts;
    assert_eq!((counts.dispatched, counts.dead, counts.retried, counts.released), (38, 1, 1, 0));

    rig.db.everything_is_due().await;
    rig.run().await;
    assert_eq!(rig.unsent().await, [1]);
}

#[tokio::test]
async fn one_group_has_several_requests_in_flight() {
    let rig = Rig::new().await;
    rig.db.insert(100, "'jobs'", "'tenant'").await;
    let gate = Gate::closed();
    rig.endpoint.answer_next([
        Answer::Accept,
        Answer::Accept.behind(&gate),
        Answer::Accept.behind(&gate),
    ]);
    let (report, ()) = tokio::join!(rig.run(), async {
        rig.endpoint.calls_reached(3).await;
        gate.open();
    });
    assert_eq!((report.counts.dispatched, rig.endpoint.calls()), (100, 10));
}

#[tokio::test]
async fn a_low_traffic_group_does_not_wait_for_the_backlog_of_another() {
    let rig = Rig::new().await;
    rig.db.insert(1_000, "'jobs'", "'noisy'").await;
    rig.db.insert(1, "'jobs'", "'quiet'").await;
    rig.run().await;
    let accepted = rig.endpoint.accepted();
    let place = accepted.iter().position(|it| it.group_id.as_deref() == Some("quiet")).unwrap();
    assert!(place < 500, "{place}");
}

#[tokio::test]
async fn two_relays_send_every_kind_of_message_once() {
    let rig = Rig::new().await;
    let destination = "CASE WHEN i % 7 = 0 THEN 'orders' ELSE 'jobs' END";
    rig.db.insert(900, destination, "nullif(i % 3, 0)").await;
    rig.set(DELAYED, "id = 1").await;
    rig.set("available_at = now()", "id % 5 = 0").await;
    rig.set("lost_claims = 2, attempts = 2", "id = 4").await;
    tokio::join!(rig.run(), rig.run());
    rig.run().await; // A busy relay may put off the message that lost its claims.
    let bodies = rig.endpoint.bodies();
    assert_eq!((bodies.len(), bodies.iter().collect::<BTreeSet<_>>().len()), (899, 899));
    assert_eq!(rig.unsent().await, [1]);
}

#[tokio::test]
async fn switching_ordered_groups_changes_what_is_sent_and_the_reported_reason_for_waiting() {
    let mut rig = Rig::new().await;
    let operator = rig.db.store();
    rig.db.insert(2, "'jobs'", "'tenant'").await;
    rig.set(DELAYED, "id = 1").await;
    for (is_ordered, n_sent, reason) in [
        (true, 0, Reason::BehindScheduled),
        (false, 2, Reason::Due),
        (true, 0, Reason::BehindScheduled),
    ] {
        rig.is_ordered = is_ordered;
        assert_eq!(rig.run().await.counts.dispatched, n_sent);
        let id = rig.db.insert(1, "'jobs'", "'tenant'").await[0];

        let waits = outbox_ops::Wait::of(&operator, &["jobs"]).await.unwrap();
        let waits: Vec<_> =
            waits.iter().map(|it| (it.reason, it.message_group.is_some())).collect();
        assert_eq!(waits, [(reason, is_ordered)]);

        let left = rig.store.not_sent(&names(), Duration::ZERO).await.unwrap();
        let reasons: BTreeSet<_> = left.iter().map(|it| it.reason).collect();
        assert_eq!(reasons, BTreeSet::from([Reason::Scheduled, reason]));

        let show = serde_json::json!({"command": "show", "id": id});
        let shown: Shown = run_as(&operator, "ada", show).await;
        assert_eq!(shown.messages[0].ahead_id.is_some(), is_ordered);
    }
}

#[tokio::test]
async fn the_next_wake_is_for_the_earliest_message_wherever_it_is_in_its_group() {
    let rig = Rig::new().await;
    for (state, minutes) in [(DELAYED, 60), (RETRYING, 30), (LEASED, 10), ("attempts = 0", 1)] {
        let id = rig.db.insert(1, "'jobs'", "'tenant'").await[0];
        rig.set(state, &format!("id = {id}")).await;
        assert_eq!(rig.minutes_to_wake().await, Some(minutes), "{state}");
    }
    rig.db.run("INSERT INTO outbox.destination (name, paused_at, paused_by) VALUES ('jobs', now(), 'test')").await;
    assert_eq!(rig.minutes_to_wake().await, None);
}

#[tokio::test]
async fn the_next_wake_comes_within_a_minute_if_there_are_too_many_retries_to_search() {
    let rig = Rig::new().await;
    let values = "'jobs', 'tenant', now() + interval '1 hour'";
    rig.db.fill(5_001, "destination, message_group, available_at", values).await;
    assert_eq!(rig.minutes_to_wake().await, Some(60));
    rig.set(RETRYING, "true").await;
    assert_eq!(rig.minutes_to_wake().await, Some(1));
}

#[tokio::test]
async fn all_due_messages_of_a_group_count_towards_extra_relays() {
    let rig = Rig::new().await;
    rig.db.insert(50, "'jobs'", "CASE WHEN i < 45 THEN 'tenant' END").await;
    rig.db.insert(50, "'orders'", "'tenant'").await;
    rig.set(RETRYING, "id = 1").await;
    rig.set(LEASED, "id = 2").await;
    let store = rig.configured_store();
    assert_eq!(store.claimable(&names(), 1_000, 10).await.unwrap(), 48 + 10);
    assert_eq!(store.claimable(&names(), 20, 10).await.unwrap(), 20);
}

#[tokio::test]
async fn due_messages_overtake_a_delayed_one_even_behind_the_bookmark() {
    let rig = Rig::on(undisturbed_database().await).await;
    // Once the groups are known to be unordered, the late commit keeps its id.
    assert!(rig.store.record_targets(&rig.destinations()).await.unwrap());
    rig.db.insert(2, "'jobs'", "'tenant'").await;
    rig.set(DELAYED, "true").await;
    let late = rig.db.connect().await;
    late.batch_execute("BEGIN; SELECT outbox.enqueue('jobs', 't', '{}', 'tenant')").await.unwrap();
    rig.db.insert(300, "'jobs'", "'tenant'").await;
    rig.set("dispatched_at = now()", "id > 3").await;
    catch_up(&rig.db.store()).await;
    assert_eq!(rig.db.value::<i64>("SELECT next_id FROM outbox.relay_bookmark").await, 303);

    late.batch_execute("COMMIT").await.unwrap();
    rig.set("available_at = now()", "id = 2").await;
    assert_eq!(rig.minutes_to_wake().await, Some(1));
    let quota = Quota { with_groups: true, ..quota("jobs", 10) };
    let claim = try_claim_of(&rig.store, &[quota]).await.unwrap();
    assert_eq!(ids(&claim.messages), [2, 3]);
}
