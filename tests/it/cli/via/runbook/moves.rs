//! The procedures that move messages to another destination.

use outbox_tests::endpoint::Answer;

use super::untidy::{Fate, Untidy, usual};
use super::{ids_and_statuses, steps};

const DENIED: &str = "A policy denies one type";
const MISSPELT: &str = "A destination is misspelt";

/// The steps that bring parked messages back.
fn way_back() -> [String; 4] {
    steps(MISSPELT).map(|block| block.replace("ordres", "orders-parked"))
}

#[tokio::test]
async fn messages_of_a_misspelt_destination_arrive_before_those_of_the_fixed_producer() {
    let [pause, move_dead, move_waiting, resume] = steps(MISSPELT);
    let mut untidy = Untidy::new("ordres").await;
    // Only the relay knows the right name, because no message has it yet.
    untidy.relay().await;
    untidy.shell.follow(&pause).await;
    untidy.enqueue("v1 after the fix", "v1-busy").await;
    untidy.relay().await;

    let shell = &untidy.shell;
    assert!(shell.follow(&move_dead).await.contains("moved 4 messages"));
    // Each round skips the claimed messages, and those behind them.
    for moved in ["moved 18 messages", "moved 0 messages"] {
        let said = shell.paste(&move_waiting).await.stdout;
        assert!(said.contains(moved) && said.contains("claimed"), "{said}");
    }
    untidy.relay().await;
    untidy.claims_and_backoffs_end().await;
    shell.follow(&move_waiting).await;
    for block in [move_dead, move_waiting] {
        let said = shell.paste(&block).await.stdout;
        assert!(said.contains("message matches") && !said.contains("claimed"), "{said}");
    }
    shell.follow(&resume).await;

    untidy
        .assert_fates(|name| if name.contains("scheduled") { Fate::Waits } else { Fate::Arrives })
        .await;
    let n_left = "SELECT count(*) FROM outbox.message WHERE destination = 'ordres' AND dispatched_at IS NULL";
    assert_eq!(untidy.db.value::<i64>(n_left).await, 0);
}

#[tokio::test]
async fn the_other_types_go_out_while_a_denied_one_is_parked_and_it_arrives_after_the_way_back() {
    let [find, park_retrying, park_due] = steps(DENIED);
    let [pause, move_dead, move_waiting, resume] = way_back();
    let mut untidy = Untidy::new("orders").await;
    for n in 1..=40 {
        untidy.enqueue(&format!("v2 burst {n}"), &format!("burst-{n}")).await;
    }
    untidy.enqueue("v2 first of two types", "mixed").await;
    untidy.enqueue("v1 second of two types", "mixed").await;
    // The page says that such a group loses its order.
    let n_rows = untidy.rows.len();
    untidy.rows.swap(n_rows - 2, n_rows - 1);
    untidy.endpoint.answer_always(|request| {
        if request.entries.iter().any(|it| it.body.starts_with("v2")) {
            Answer::error(403, "AccessDeniedException", "no policy allows this type")
        } else {
            Answer::Accept
        }
    });
    untidy.relay().await;
    // Whether the burst leaves the breaker open depends on the order of the answers.
    let open = "UPDATE outbox.destination SET breaker_opened_at = now(), probe_at = now()";
    untidy.db.run(&format!("{open} WHERE name = 'orders'")).await;

    let denied = untidy.shell.follow(&find).await;
    assert!(!ids_and_statuses(&denied).is_empty(), "{denied}");
    assert!(denied.contains("order.placed.v2"), "{denied}");
    // The first round skips the claimed message.
    for _ in 0..2 {
        untidy.shell.paste(&park_retrying).await;
        untidy.shell.paste(&park_due).await;
        untidy.claims_and_backoffs_end().await;
    }
    untidy.relay().await;
    let unsent = untidy.unsent().await;
    let mut late = unsent.iter().filter(|it| usual(&it.name) == Fate::Arrives);
    assert!(late.all(|it| it.name.starts_with("v2")), "{unsent:#?}");

    untidy.shell.paste(&pause).await;
    untidy.endpoint.answer_always(|_| Answer::Accept);
    untidy.enqueue("v2 after the fix", "v2-busy").await;
    untidy.relay().await;
    let shell = &untidy.shell;
    shell.paste(&move_dead).await;
    // A move that leaves some messages behind doesn't look finished.
    shell.paste(&move_waiting.replace(" --tried", "")).await;
    for is_done in [false, true] {
        let said = shell.paste(&move_waiting).await.stdout;
        assert_eq!(said.contains("no pending message matches"), is_done, "{said}");
    }
    shell.follow(&resume).await;

    untidy.assert_fates(usual).await;
}

#[tokio::test]
async fn parking_takes_retrying_messages_and_leaves_a_reminder_to_be_postponed_or_cancelled() {
    let [_, park_retrying, park_due] = steps(DENIED);
    let untidy = Untidy::new("orders").await;
    for block in [park_retrying, park_due] {
        untidy.shell.paste(&block).await;
    }
    let parked = "SELECT string_agg(payload, ', ' ORDER BY id) FROM outbox.message
                  WHERE destination = 'orders-parked'";
    let expected = "v2 due 1, v2 due 2, v2 retrying, v2 behind the retry, v2 new";
    assert_eq!(untidy.db.value::<String>(parked).await, expected);

    let id = &untidy.rows.iter().find(|it| it.name == "v2 scheduled").unwrap().message_id;
    for (call, answer) in [
        (format!("reschedule('orders', '{id}', now() + interval '14 days')"), "rescheduled"),
        (format!("cancel('orders', '{id}')"), "cancelled"),
    ] {
        assert_eq!(untidy.db.value::<String>(&format!("SELECT outbox.{call}::text")).await, answer);
    }
}

#[tokio::test]
async fn the_way_back_reports_and_leaves_only_a_parked_message_that_a_producer_has_repeated() {
    let ([_, _, park_due], [_, _, move_back, _]) = (steps(DENIED), way_back());
    let untidy = Untidy::new("orders").await;
    untidy.shell.paste(&park_due).await;
    let repeat = "SELECT outbox.enqueue('orders', message_type, payload, message_group, message_id)
                  FROM outbox.message WHERE payload = 'v2 due 1'";
    untidy.db.run(repeat).await;

    // Repeating the move never looks finished while the duplicate is there.
    for _ in 0..2 {
        let said = untidy.shell.paste(&move_back).await.stdout;
        assert!(said.contains("orders already has") && !said.contains("matches"), "{said}");
    }
    let parked = untidy.shell.follow("outbox list --destination orders-parked").await;
    assert_eq!(ids_and_statuses(&parked), [(4, "due")]);
}
