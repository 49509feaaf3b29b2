use outbox::Destinations;
use outbox_store::{DueDestination, Tally};

use crate::{FullReport, RunReport};

fn due(oldest_due_seconds: f64) -> DueDestination {
    DueDestination { oldest_due_seconds, ..super::due("orders") }
}

/// The counts are of dispatched, retried, dead, fenced and released messages. The report also lists
/// the destinations that have due messages but are not in the settings.
#[test]
fn a_run_report_adds_up_message_counts_and_has_the_age_of_the_oldest_due_message() {
    let mut report = FullReport::default();
    let tally = Tally { dispatched: 1, retried: 2, dead: 3, fenced: 4, released: 5 };
    report.add_tally(tally);
    report.add_tally(tally);
    let RunReport { dispatched, retried, dead, fenced, released, .. } = report.counts;
    assert_eq!([dispatched, retried, dead, fenced, released], [2, 4, 6, 8, 10]);
    let known = Destinations::default();
    report.set_backlog(vec![due(2.5), due(7.5), due(0.0)], &known);
    assert_eq!(report.counts.oldest_due_seconds, Some(7.5));
    assert_eq!(report.counts.destinations.len(), 3);
    assert_eq!(report.unknown_destinations, ["orders"; 3]);
    report.set_backlog(Vec::new(), &known);
    assert_eq!(report.counts.oldest_due_seconds, Some(0.0));
}

#[tokio::test(start_paused = true)]
async fn a_timers_run_always_checks_row_security_and_a_woken_one_relies_on_a_recent_check() {
    let rig = super::rig::Rig::default();
    let engine = rig.engine(&rig.stop);
    for (is_woken, is_hidden, is_reported) in [
        (true, false, false),
        (true, true, false),
        (false, true, true),
        (true, true, true),
        (true, false, false),
    ] {
        rig.store.tables().is_woken = is_woken;
        rig.store.tables().rows_hidden = is_hidden.then(String::new);
        let run = Box::pin(engine.run(std::time::Duration::ZERO, None, &rig.stop)).await;
        assert_eq!(run.report.counts.drained, !is_reported);
        let (_, code) = rig.store.tables().runs.pop().unwrap();
        assert_eq!(code.as_deref(), is_reported.then_some("rows_hidden"));
    }
}
