//! The engine: claim, send and mark messages until nothing is due or time runs out.
//!
//! # Embed the relay
//!
//! This function sends one outbox's messages until `stop` is cancelled. It reads the relay's
//! `OUTBOX_*` settings, except `OUTBOX_SOURCES`. Besides our crates, it needs `tokio-util`, and
//! `tokio` with the feature `time`.
//!
//! ```no_run
//! use std::error::Error;
//! use std::time::Duration;
//!
//! use outbox_engine::Relay;
//! use outbox_lambda::{Program, Settings, logs};
//! use outbox_publish::AwsPublisher;
//! use outbox_store::Schema;
//! use tokio_util::sync::CancellationToken;
//!
//! async fn relay(stop: &CancellationToken) -> Result<(), Box<dyn Error>> {
//!     let settings = Settings::from_env(Program::Relay)?;
//!     // Failed sends are logged with `tracing`. Leave this out if you have a subscriber.
//!     logs::init(&settings.logs, logs::Stream::Stdout);
//!     let relay = Relay::new(
//!         outbox_lambda::relay_store(&settings.database, Schema::new(settings.schema)?)?,
//!         AwsPublisher::new(&outbox_lambda::aws_config().await),
//!         settings.relay.destinations,
//!         settings.relay.policy,
//!         outbox_lambda::claimed_by(Program::Relay),
//!     );
//!     while settings.relay.enabled && !stop.is_cancelled() {
//!         // A failed run loses nothing: its messages are claimed again.
//!         if let Err(error) = relay.run(None, stop).await {
//!             eprintln!("the relay's run failed: {error}");
//!         }
//!         stop.run_until_cancelled(tokio::time::sleep(Duration::from_secs(1))).await;
//!     }
//!     Ok(())
//! }
//! ```
//!
//! It deletes no sent message, so also schedule `outbox purge`. A new release keeps what this
//! example uses, with the deadline and the report of [`Relay::run`]. It may change any other item.
//!
//! # How it works
//!
//! A run is one loop with one queue per destination. The loop claims what the queues have room for.
//! Whenever it waits, the sender empties the queues. Only network calls run concurrently, and they
//! share no state.
//!
//! ```text
//! relay.rs             Relay: the public methods
//!   engine.rs          starts a run and reports it (targets.rs: which destinations it serves and records)
//!   run.rs             the loop: scan, find groups, claim or wait (batch_size.rs: how many; retries.rs: after a failure)
//!     room.rs          how much each destination and group may claim, so that none delays another
//!     pace.rs          when the next round starts
//!     doorbell.rs      hears producers commit while the run lingers
//!     run/scan.rs      starts a round, with a scan, the result of the last one, or the doorbell's rings
//!     run/bookmark.rs  when to start and move the bookmark, which keeps queries fast during a long transaction
//!     run/expire.rs    marks messages dead that are older than their destination's max_age
//!     run/holds.rs     lets held groups go on, if the settings no longer hold them
//!     run/extension.rs extends a turn that waits for a slow destination
//!     run/suspects.rs  the phase for messages whose relays died
//!   table_check.rs     compares the bookmark with the table, and drops it
//!   sender.rs          starts requests, uploads and marks, and handles their results
//!     overtaken.rs     logs and counts messages that lost their place in a FIFO group
//!   progress.rs        what the loop and the sender report while they work
//!   destinations.rs    divides a claim among the destinations
//!     destination.rs   all that a run knows of one destination
//!   context.rs         the network calls (mark.rs: the marks), each with its deadline (deadlines.rs)
//!     store.rs         the queries, as a private trait
//! ```
//!
//! The engine reads tokio's clock, so the unit tests run whole runs in paused time on a store in
//! memory.
//!
//! Start at [`Relay::run`]. The engine must keep the rules of ARCHITECTURE.md, and those at the
//! end of this page.
//!
//! # Words
//!
//! | Word | Meaning | Elsewhere called |
//! | --- | --- | --- |
//! | Run | One call of [`Relay::run`]. A *turn* is a short run for one source among many. | time slice |
//! | Scan | The query that lists the destinations with due messages. | poll |
//! | Round | A scan or a ring, and the claims that follow it. | |
//! | Gap | The wait between two rounds, in which messages gather. | batching delay; Kafka's *linger* |
//! | Linger | To keep running and wait for new messages. | long polling |
//! | Doorbell, ring | A producer's commit *rings* a run that lingers. | `LISTEN`/`NOTIFY` |
//! | Claim | Messages that one statement reserves for the time of a *lease*. | fetch; visibility timeout |
//! | Quota | A destination's or a group's part of a claim. | |
//! | Batch | A claim's messages for one destination. | |
//! | Request | One call of AWS, with an *entry* for each message. | batch call |
//! | Pass | The requests that a batch sends before the next batch goes. | round-robin quantum |
//! | Mark | The result that is written to a message's row. To *release* is to mark it as unsent. | ack, nack |
//! | Fenced | A mark is *fenced* if another claim has taken its row. It then changes nothing. | fencing token |
//! | Free group | A group whose first message can be claimed. A *search* finds those. | |
//! | Busy group | A group that has more messages than its claim got. | |
//! | Room | The memory that the queues leave for the next claim. | memory budget, backpressure |
//! | Request limit | How many requests a destination may have in flight. | AIMD |
//! | Trial | The request that tests an open circuit breaker. The SQL calls it a *probe*. | half-open state |
//! | Rest | The time in which a relay claims nothing for a destination, because its own requests keep failing. | outlier ejection |
//! | Bad message | A message that AWS always fails. | |
//! | Suspect | A message whose claims keep ending without a mark, so it may crash relays. | poison message |
//! | Bookmark | Where the unsent messages start, during a long transaction. | low-water mark |
//! | Carryover | What a run leaves for the next one in the same process. | |
//!
//! # Where the rules are
//!
//! ```text
//! destination/batch.rs       no send starts too close to the end of its lease
//! destination/breaker.rs     when the circuit breaker opens, and whom a failure counts against
//! probe.sql, in the store    which relay gets a trial (requests_failed.sql: when)
//! breaker/failed_entries.rs  when entries that AWS fails open the breaker, and when a trial has a second step
//! breaker/own_failures.rs    when a relay that alone can't send rests
//! destination.rs             which message a trial takes, and when a failed request's messages are sent alone
//! breaker/request_limit.rs   how many requests a destination gets at once (sender.rs: in total)
//! destination/bucket.rs      the wait after a failed upload to S3
//! destinations.rs            a destination outside the settings is skipped
//! targets.rs                 so is one that keeps another target
//! engine.rs, destination.rs  what a run leaves for the next
//! room.rs                    the memory limit
//! ```
//!
//! # What must stay true
//!
//! - The engine reaches the database only through `RelayStore`, and times a run by tokio's clock.
//!   Its unit tests replace both.
//! - A message that AWS always fails never takes every trial of a breaker, nor keeps the other
//!   messages of its request from being sent.
//! - A relay whose own requests keep failing rests, and leaves the messages to the other relays. No
//!   rest delays the trial of an open breaker.
//! - A woken run never lingers or starts extra relays.
//! - Every poll checks the relay's targets (`sql/schema/targets.sql`). A refused relay claims,
//!   expires and records nothing for that destination, except its refusal.
//! - Only the database's clock makes a message expire, or ends its hold (`end_holds.sql`). The
//!   relay's own clock can only release it.
//! - A run from which row security may hide messages sends what it sees, and is then recorded as
//!   failed.
//! - A delayed wake is recorded after it is sent, so a crash adds a wake instead of losing one.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a failed unwrap fails the test"))]

mod batch_size;
mod context;
mod deadlines;
mod destination;
mod destinations;
mod doorbell;
mod engine;
mod error;
mod logs;
mod mark;
mod overtaken;
mod pace;
mod progress;
mod relay;
mod report;
mod retries;
mod room;
mod run;
mod sender;
mod span;
mod store;
mod table_check;
mod targets;
#[cfg(test)]
mod tests;

pub use error::Error;
pub use progress::RunProgress;
pub use relay::Relay;
pub use report::{FinishedRun, FullReport, ROWS_HIDDEN, RunReport};
