//! The highest rate that the database allows: claims and marks, without sending.

use std::time::{Duration, Instant};

use outbox::Mark;
use outbox_store::{Marks, Quota, Store, Terms, Wanted};
use uuid::Uuid;

use super::{Args, BATCH, Figures, Stopwatch};
use crate::load::DESTINATION;

pub(super) async fn run(args: &Args) -> anyhow::Result<Figures> {
    let store = super::store(&super::settings(args)?)?;
    claim_and_mark(&store, u64::from(BATCH) * 4).await?;
    let watch = Stopwatch::start(args).await?;
    let (n_messages, claims) = claim_and_mark(&store, args.messages).await?;
    watch.stop(n_messages, &claims).await
}

async fn claim_and_mark(store: &Store, n_messages: u64) -> anyhow::Result<(u64, Vec<Duration>)> {
    let quota =
        Quota { destination: DESTINATION.to_owned(), n_messages: BATCH, after: Quota::FIRST };
    let mut wanted = Wanted { ungrouped: vec![quota], ..Wanted::default() };
    let terms = Terms {
        lease: Duration::from_mins(2),
        claimed_by: "bench",
        max_bytes: u64::MAX,
        for_envelopes: false,
    };
    let (mut n_done, mut claims) = (0, Vec::new());
    while n_done < n_messages {
        let started = Instant::now();
        let claim = store.claim(&wanted, 0..=1, terms).await?;
        claims.push(started.elapsed());
        anyhow::ensure!(!claim.messages.is_empty(), "there are too few messages");
        // Continue from the claim's cursor, as the relay does.
        wanted.ungrouped[0].after = claim.ends[DESTINATION];
        let mut marks = Marks::default();
        marks.extend(claim.messages.iter().map(|message| {
            let broker_message_id = Uuid::new_v4().to_string();
            (message.id, Mark::Dispatched { broker_message_id })
        }));
        n_done += store.mark(claim.token, &marks).await?.dispatched;
    }
    Ok((n_done, claims))
}
