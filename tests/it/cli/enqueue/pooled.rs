//! `outbox enqueue` behind a pooler.

use outbox_tests::Database;

use super::{enqueue, lines};
use crate::database::pooler::PgBouncer;

#[tokio::test]
async fn directly_and_behind_any_pooler_a_file_is_enqueued_and_an_error_keeps_its_line() {
    let db = Database::fresh().await;
    let url = db.url_as("outbox_producer").await;
    let plain = PgBouncer::start(&[&url]).await;
    let tracking = PgBouncer::start_tracking(&[&url], "max_prepared_statements = 10").await;
    let input = lines(1..=1_006) + &lines(1_007..=1_009).replace("orders", "");
    for url in [plain.url(&url), plain.url(&url), tracking.url(&url), url] {
        db.run("DELETE FROM outbox.message").await;
        let (code, output) = enqueue(&url, &input, &[]).await;
        assert!(code == Some(1) && output.contains("line 1007: "), "{output}");
        let (code, output) = enqueue(&url, &lines(1..=1_006), &[]).await;
        assert_eq!(code, Some(0), "{output}");
        assert_eq!(db.count("pending").await, 1_006);
    }
}
