//! Checks the size limit for producers, and the bucket for large bodies.

use outbox::{ClaimCheck, Destination, Failure, Target};
use outbox_publish::{Kept, Lifecycle};

use crate::Finding;
use crate::advice::count_replay;

/// The default limit of `outbox.enqueue`, which is also the most that a queue accepts.
const USUAL_BYTES: usize = 1_048_576;

/// The highest limit that the constraint `destination_max_bytes_range` allows.
const MOST_BYTES: usize = 16_777_216;

/// The longest that a message can stay in queues: 14 days each in its queue and its dead-letter
/// queue, and the same again after a redrive.
const MOST_DAYS_IN_QUEUES: u32 = 56;

/// Compares what producers may enqueue with what the relay can send. That depends on the relay's
/// settings, and on the target's `real` limit if it is known.
pub(super) fn judge_producers(
    destination: &Destination,
    real: Option<usize>,
    allowed: Option<usize>,
    schema: &str,
) -> Option<Finding> {
    let name = destination.name.replace('\'', "''");
    let allow = |bytes: usize| {
        format!(
            "`INSERT INTO {schema}.destination (name, max_bytes) VALUES ('{name}', {bytes}) ON CONFLICT \
             (name) DO UPDATE SET max_bytes = excluded.max_bytes`"
        )
    };

    if destination.claim_check.is_some() {
        let advice = format!(
            "it has a claim_check, but outbox.enqueue still refuses messages over {USUAL_BYTES} \
             bytes. To allow them, run {}. To keep the limit and hide this note, run that with \
             {USUAL_BYTES}",
            allow(MOST_BYTES)
        );
        return allowed.is_none().then(|| Finding::note(subject(destination), advice));
    }

    let sent = real.map_or(destination.max_bytes, |real| real.min(destination.max_bytes));
    let enqueued = allowed.unwrap_or(USUAL_BYTES);
    if enqueued > sent {
        let through_s3 = match destination.target {
            Target::ClassicBus(_) | Target::CustomBus(_) => "",
            Target::Queue { .. } | Target::Topic { .. } => {
                " To send them through S3, add a claim_check in OUTBOX_DESTINATIONS."
            }
        };
        let advice = format!(
            "producers can enqueue {enqueued} bytes, but messages of more than {sent} will be \
             dead with too_large.{through_s3} To refuse them at enqueue, run {}",
            allow(sent)
        );
        return Some(match allowed {
            Some(_) => Finding::problem(subject(destination), advice),
            // Only a note, because nobody has raised the limit to send such messages.
            None => Finding::note(subject(destination), advice),
        });
    }

    (enqueued < sent).then(|| {
        let advice = format!(
            "outbox.enqueue refuses messages of more than {enqueued} bytes, but the relay could \
             send {sent}. To allow that, run {}",
            allow(sent)
        );
        Finding::note(subject(destination), advice)
    })
}

fn subject(destination: &Destination) -> String {
    format!("destination {}", destination.name)
}

/// Whether S3 took a test object from a stack's relay.
pub(super) fn judge_upload(
    destination: &Destination,
    claim_check: &ClaimCheck,
    stored: &Result<(), Failure>,
) -> Finding {
    let place = &claim_check.location;
    let Err(Failure { code, detail, .. }) = stored else {
        return Finding::ok(subject(destination), format!("{place} accepted a test object"));
    };
    let advice = format!(
        "could not write a test object to {place} ({code}: {detail}). Large messages wait until \
         this works. Check ClaimCheckLocation, ClaimCheckKmsKeyArn, the bucket's region and \
         policy, and the route to S3"
    );
    Finding::problem(subject(destination), advice)
}

/// Judges S3's response about the bucket. The template lets a relay only write there, so a denial
/// is only a note.
pub(super) fn judge_bucket(
    destination: &Destination,
    claim_check: &ClaimCheck,
    looked: &Result<(), Failure>,
) -> Finding {
    let subject = subject(destination);
    let place = &claim_check.location;
    let bucket = claim_check.location.bucket();
    let Err(Failure { code, detail, .. }) = looked else {
        return Finding::ok(subject, format!("the bucket {bucket} for large messages exists"));
    };

    match code.trim_start_matches("S3.") {
        "AccessDenied" | "Forbidden" | "http_403" => Finding::note(
            subject,
            format!(
                "could not check the bucket {bucket} ({code}). To check it, allow s3:ListBucket. \
                 The relay itself only needs s3:PutObject under {place}"
            ),
        ),
        "NoSuchBucket" | "NotFound" | "http_404" => Finding::problem(
            subject,
            format!(
                "the bucket {bucket} for large messages does not exist: create it, or correct \
                 claim_check in OUTBOX_DESTINATIONS. If it was deleted, send the unread large messages again, starting with `{}`",
                count_replay(&destination.name)
            ),
        ),
        "PermanentRedirect" | "http_301" => Finding::problem(
            subject,
            format!(
                "the bucket {bucket} is in another region than AWS_REGION, so uploads fail. Set \
                 claim_check to a bucket in the relay's region"
            ),
        ),
        _ => Finding::problem(subject, format!("the request to S3 failed ({code}): {detail}")),
    }
}

/// Only a note, because sending doesn't need the rules.
pub(super) fn unread_lifecycle(
    destination: &Destination,
    claim_check: &ClaimCheck,
    Failure { code, .. }: &Failure,
) -> Finding {
    let advice = format!(
        "could not read the lifecycle rules of the bucket {} ({code}), so it may delete large \
         messages too early. The check needs s3:GetLifecycleConfiguration",
        claim_check.location.bucket()
    );
    Finding::note(subject(destination), advice)
}

/// Judges when bodies become unreadable, and whether they are ever deleted.
pub(super) fn judge_lifecycle(
    destination: &Destination,
    claim_check: &ClaimCheck,
    lifecycle: &Lifecycle,
) -> Vec<Finding> {
    let bucket = claim_check.location.bucket();
    let ends = format!("a lifecycle rule of the bucket {bucket} makes large messages unreadable");
    let early = lifecycle.unreadable_after_days.filter(|days| *days < MOST_DAYS_IN_QUEUES);
    let early = early.map(|days| {
        let unit = if days == 1 { "day" } else { "days" };
        format!(
            "{ends} after {days} {unit}, but consumers may need them for {MOST_DAYS_IN_QUEUES} (14 in \
             the queue, 14 in the dead-letter queue, both again after a redrive). Set that rule to \
             60 days"
        )
    });
    let dated = lifecycle.unreadable_from.as_ref().map(|date| {
        format!(
            "{ends} from {date} on, however new they are. Give that rule 60 days instead of a date"
        )
    });
    let kept = lifecycle.kept.map(|kept| {
        let what = match kept {
            Kept::All => "large messages",
            Kept::Others => "the large messages that no rule selects",
            Kept::OldVersions => "the hidden versions of expired messages",
        };
        format!(
            "the bucket {bucket} keeps {what} forever. It needs a lifecycle rule that deletes large \
             messages after 60 days, with NoncurrentVersionExpiration if it has versioning \
             (docs/guides/large-messages.md)"
        )
    });
    let notes = [early, dated, kept].into_iter().flatten();
    notes.map(|advice| Finding::note(subject(destination), advice)).collect()
}

#[cfg(test)]
mod tests {
    use crate::Severity::{Note, Ok as Fine, Problem};
    use outbox::{FailureClass, Scope, Target};

    use super::*;

    fn destination(claim_check: Option<&str>) -> Destination {
        let target = Target::parse("arn:aws:sqs:eu-west-1:1:orders").unwrap();
        let claim_check = claim_check.map(|place| ClaimCheck::parse(place, 1_000).unwrap());
        Destination { claim_check, ..Destination::new("o'rders", target) }
    }

    #[test]
    fn the_enqueue_size_limit_is_compared_with_the_settings_and_the_target() {
        for (set, real, allowed, severity, said) in [
            (1_048_576, Some(1_048_576), None, None, ""),
            (1_048_576, None, Some(1_048_576), None, ""),
            (262_144, Some(262_144), Some(262_144), None, ""),
            (262_144, Some(262_144), None, Some(Note), "'o''rders', 262144) ON CONFLICT"),
            (262_144, Some(262_144), Some(262_145), Some(Problem), "more than 262144 will be dead"),
            (1_048_576, Some(262_144), Some(1_048_576), Some(Problem), "more than 262144 will"),
            (262_144, Some(1_048_576), Some(1_048_576), Some(Problem), "more than 262144 will"),
            (1_048_576, None, Some(1_048_577), Some(Problem), "1048577 bytes"),
            (1_048_576, Some(1_048_576), Some(262_144), Some(Note), "'o''rders', 1048576)"),
        ] {
            let destination = Destination { max_bytes: set, ..destination(None) };
            let finding = judge_producers(&destination, real, allowed, "outbox");
            assert_eq!(finding.as_ref().map(|it| it.severity), severity, "{finding:?}");
            assert!(
                finding.is_none_or(|it| it.advice.contains(said)),
                "{set} {real:?} {allowed:?}"
            );
        }
    }

    #[test]
    fn a_claim_check_without_an_explicit_enqueue_size_limit_gets_a_note() {
        let checked = destination(Some("s3://my-bucket/outbox"));
        let finding = judge_producers(&checked, None, None, "outbox").unwrap();
        assert_eq!(finding.severity, Note);
        let said = "VALUES ('o''rders', 16777216) ON CONFLICT";
        assert!(finding.advice.contains(said), "{finding:?}");
        for allowed in [1_048_576, 16_777_216] {
            assert_eq!(judge_producers(&checked, None, Some(allowed), "outbox"), None);
        }
    }

    #[test]
    fn a_missing_bucket_is_a_problem_and_a_denied_inspection_is_a_note() {
        let checked = destination(Some("s3://my-bucket/outbox"));
        let judge = |looked| judge_bucket(&checked, checked.claim_check.as_ref().unwrap(), &looked);
        assert_eq!(judge(Ok(())).severity, Fine);
        for (code, severity, said) in [
            ("S3.http_403", Note, "needs s3:PutObject under s3://my-bucket/outbox"),
            ("S3.NotFound", Problem, "my-bucket for large messages does not exist"),
            ("S3.http_301", Problem, "another region"),
            ("S3.connect_failed", Problem, "(S3.connect_failed): bucket my-bucket: said"),
        ] {
            let class = FailureClass::DestinationFault;
            let scope = Scope::Request;
            let detail = "bucket my-bucket: said".to_owned();
            let finding = judge(Err(Failure { class, scope, code: code.to_owned(), detail }));
            assert_eq!(finding.severity, severity, "{finding:?}");
            assert!(finding.advice.contains(said), "{finding:?}");
        }
    }

    #[test]
    fn bodies_that_expire_too_early_or_never_are_a_note() {
        let checked = destination(Some("s3://my-bucket/outbox"));
        let judge = |days, date: Option<&str>, kept| {
            let unreadable_from = date.map(str::to_owned);
            let lifecycle = Lifecycle { unreadable_after_days: days, unreadable_from, kept };
            judge_lifecycle(&checked, checked.claim_check.as_ref().unwrap(), &lifecycle)
        };
        for (found, said) in [
            (judge(Some(60), None, None), &[][..]),
            (judge(None, None, Some(Kept::All)), &["keeps large messages forever"]),
            (judge(Some(60), Some("2020-01-01"), None), &["from 2020-01-01 on"]),
            (judge(Some(1), None, Some(Kept::OldVersions)), &["after 1 day,", "hidden versions"]),
        ] {
            assert_eq!(found.len(), said.len(), "{found:?}");
            for (finding, said) in found.iter().zip(said) {
                assert!(finding.severity == Note && finding.advice.contains(said), "{finding:?}");
            }
        }
    }
}
