//! A blocked group doesn't slow down scans and claims, however many messages it has.

use outbox_store::statement::BEGIN_GUARDED;
use outbox_store::{GroupPage, GroupsFrom};
use outbox_tests::Database;

use crate::database::statement;

/// The statements that find and claim messages, with arguments for a batch of 500.
fn statements() -> [(&'static str, String); 6] {
    let common = "gen_random_uuid(), 'test', 60000, 0, 1";
    let groups: Vec<_> = (1..=50).map(|n| format!("'g{}'", 2 * n - 1)).collect();
    let groups = groups.join(", ");
    let of_groups = "array_fill('orders'::text, ARRAY[50])";
    [
        ("claim", format!("{common}, ARRAY['orders'], ARRAY[250], ARRAY[0], 16777216, false")),
        (
            "claim_groups",
            format!(
                "{common}, {of_groups}, ARRAY[{groups}], array_fill(5, ARRAY[50]), 16777216, false"
            ),
        ),
        ("groups", "ARRAY['orders'], ARRAY[''], 2000, false".to_owned()),
        ("claimable", "ARRAY['orders'], 500, 500".to_owned()),
        ("unfinished", String::new()),
        ("due", String::new()),
    ]
}

/// The pages that each statement touches. `orders` has 10,000 due messages, and `destination` has
/// 100,000 in a group whose head waits for a retry.
async fn pages_beside_blocked(destination: &str) -> Vec<u64> {
    let db = Database::fresh().await;
    db.run("ALTER TABLE outbox.message SET (autovacuum_enabled = off)").await;
    // Worst case: the blocked messages sort first, both by id and by group.
    let values = format!("'{destination}', 'blocked'");
    db.fill(100_000, "destination, message_group", &values).await;
    db.run("UPDATE outbox.message SET available_at = now() + interval '1 hour' WHERE id = 1").await;
    db.insert(10_000, "'orders'", "CASE WHEN i % 2 = 0 THEN 'g' || i % 500 + 1 END").await;
    let mut pages = Vec::new();
    for (name, arguments) in statements() {
        // The first run of a statement in a session also reads `pg_catalog`.
        let session = db.connect().await;
        statement::prepare(&session, name).await;
        session.batch_execute(BEGIN_GUARDED).await.unwrap();
        let options = "ANALYZE, BUFFERS, COSTS OFF";
        let plan = statement::explain(&session, options, name, &arguments).await;
        session.batch_execute("COMMIT").await.unwrap();
        pages.push(touched(&plan));
    }
    pages
}

/// The pages of the top node, which include those below it.
pub(super) fn touched(plan: &str) -> u64 {
    let line = plan.lines().find(|line| line.contains("Buffers: ")).unwrap();
    let of = |kind: &str| -> u64 {
        let words = line.split([' ', ',']);
        let mut words = words;
        let number = words.find_map(|word| word.strip_prefix(kind)?.strip_prefix('='));
        number.map_or(0, |number| number.parse().unwrap())
    };
    of("hit") + of("read")
}

#[tokio::test]
async fn no_statement_reads_the_rest_of_a_group_whose_first_message_waits_for_a_retry() {
    // The indexes have the same depth in both cases.
    let without = pages_beside_blocked("elsewhere").await;
    let with = pages_beside_blocked("orders").await;
    for ((name, _), (without, with)) in statements().iter().zip(without.into_iter().zip(with)) {
        let most = without + without / 5;
        assert!(
            with <= most,
            "{name} touches {with} pages, and {without} without the blocked group"
        );
    }
}

/// An index scan doesn't stop at the end of a group unless the query makes it.
#[tokio::test]
async fn counting_claimable_messages_reads_only_a_few_pages_per_group() {
    const N_GROUPS: u64 = 5_000;
    let db = Database::fresh().await;
    db.insert(20_000, "'orders'", &format!("'g' || i % {N_GROUPS}")).await;
    let session = db.connect().await;
    statement::prepare(&session, "claimable").await;
    session.batch_execute(BEGIN_GUARDED).await.unwrap();
    let options = "ANALYZE, BUFFERS, COSTS OFF";
    let plan = statement::explain(&session, options, "claimable", "ARRAY['orders'], 50000, 500");
    let pages = touched(&plan.await);
    assert!(pages <= 20 * N_GROUPS, "{pages} pages for {N_GROUPS} groups of four messages");
}

#[tokio::test]
async fn a_search_counts_the_blocked_groups_and_fetches_only_the_last_name() {
    let db = Database::fresh().await;
    db.insert(200, "'orders'", "'g' || i + 100").await;
    db.run(
        "UPDATE outbox.message SET first_failed_at = now(), available_at = now() + interval '1 hour'
         WHERE message_group NOT IN ('g107', 'g300')",
    )
    .await;

    for (first, n_visited, last, free) in [("", 150, "g250", "g107"), ("g251", 50, "g300", "g300")]
    {
        let from = [GroupsFrom { destination: "orders".into(), group: first.into() }];
        let free = vec![(free.into(), 0)];
        let page = GroupPage { n_visited, last_group: last.into(), free, retrying: Vec::new() };
        assert_eq!(db.store().free_groups(&from, 150).await.unwrap()["orders"], page);
        assert_eq!(db.store().groups(&from, 150).await.unwrap().len(), n_visited as usize);
    }

    statement::prepare(&db.client, "groups").await;
    let search = "EXECUTE groups (ARRAY['orders'], ARRAY[''], 150, false)";
    assert_eq!(db.client.query(search, &[]).await.unwrap().len(), 2);
}
