//! Says whether the doorbell is on, and if not, why. It is never a problem, because relays poll.

use outbox_store::DoorbellState;

use super::finding::Finding;

const SUBJECT: &str = "doorbell";

/// `is_pooled` is whether a transaction pooler was detected.
pub(super) fn judge(state: &DoorbellState, is_pooled: bool) -> Finding {
    let off = |reason: &str| format!("off, because {reason}");
    match state {
        DoorbellState::Armed => {
            Finding::ok(SUBJECT, "on: a relay is listening, and commits wake it")
        }
        DoorbellState::TurnedOff => Finding::ok(SUBJECT, off("OUTBOX_DOORBELL is false")),
        DoorbellState::HasSources => Finding::ok(SUBJECT, off("relays with sources don't use it")),
        _ if is_pooled => Finding::ok(SUBJECT, off("a transaction pooler can't keep a LISTEN")),
        DoorbellState::UnknownPooler => Finding::note(
            SUBJECT,
            off(
                "the connection leads through a pooler or gateway. If each connection has its own \
                 session there, set OUTBOX_SESSION_POOLER=true (the parameter SessionPooler)",
            ),
        ),
        DoorbellState::Obstacle(reason) => Finding::note(SUBJECT, off(reason)),
        DoorbellState::Available => Finding::ok(
            SUBJECT,
            "on, unless the relay's own OUTBOX_DOORBELL is false. No relay is listening now: only \
             the service and a lingering function do, while traffic is light",
        ),
    }
}
