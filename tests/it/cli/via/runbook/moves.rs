//! The procedures that move messages to another destination.

use outbox_tests::endpoint::Answer;

use super::untidy::{Fate, Untidy, usual};
use super::{counts, ids_and_statuses, steps};

#[tokio::test]
async fn messages_of_a_misspelt_destination_arrive_before_those_of_the_fixed_producer() {
    let [pause, count, move_dead, move_waiting, resume] = steps("No relay has the destination");
    let mut untidy = Untidy::new("ordres").await;
    untidy.shell.follow(&pause).await;
    untidy.enqueue("v1 after the fix", "v1-busy").await;
    untidy.relay().await;

    let shell = &untidy.shell;
    assert_eq!(counts(&shell.paste(&count).await.stdout), [4, 20]);
    shell.follow(&move_dead).await;
    shell.paste(&move_waiting).await;
    // The move has skipped the claimed messages, and those behind them.
    let left = shell.paste(&count).await.stdout;
    assert!(counts(&left) == [0, 2] && left.contains("leaves out 2"), "{left}");
    untidy.relay().await;
    untidy.claims_and_backoffs_end().await;
    shell.follow(&move_waiting).await;
    assert_eq!(counts(&shell.paste(&count).await.stdout), [0, 0]);
    shell.follow(&resume).await;

    untidy
        .assert_fates(|name| if name.contains("scheduled") { Fate::Waits } else { Fate::Arrives })
        .await;
    let n_left = "SELECT count(*) FROM outbox.message WHERE destination = 'ordres' AND dispatched_at IS NULL";
    assert_eq!(untidy.db.value::<i64>(n_left).await, 0);
}

#[tokio::test]
async fn the_other_types_go_out_while_a_denied_one_is_parked_and_it_arrives_after_the_way_back() {
    let [find, park, pause, move_back, check, resume] = steps("A policy denies one type");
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

    let found = untidy.shell.paste(&find).await.stdout;
    assert!(!ids_and_statuses(&found).is_empty() && found.contains("order.placed.v2"), "{found}");
    // The first round skips the claimed message.
    for _ in 0..2 {
        untidy.shell.paste(&park).await;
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
    for (command, is_done) in [(move_back.replace(" --tried", ""), false), (move_back, true)] {
        shell.paste(&command).await;
        let left = shell.follow(&check).await;
        assert_eq!(ids_and_statuses(&left).is_empty(), is_done, "{left}");
    }
    shell.follow(&resume).await;

    untidy.assert_fates(usual).await;
}
