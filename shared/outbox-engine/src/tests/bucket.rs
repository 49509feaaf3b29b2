//! Uploads of large bodies pause while their S3 bucket fails.

use std::time::SystemTime;

use super::*;
use crate::destination::BucketHealth;
use crate::destination::UploadPermit::{Granted, Refused, Trial};

fn denied() -> Failure {
    failure(FailureClass::DestinationFault)
}

/// A bucket after uploads with these results (`true` is success), and the time of the last.
fn after(uploads: &[bool]) -> (BucketHealth, SystemTime) {
    let mut bucket = BucketHealth::default();
    let now = SystemTime::now();
    for succeeds in uploads {
        assert_eq!(bucket.start(now), Granted);
        bucket.finish("a", &Granted, Some(&succeeds.then_some(()).ok_or_else(denied)), now);
    }
    (bucket, now)
}

#[test]
fn three_failures_in_a_row_pause_uploads_and_then_one_body_is_tried() {
    let (mut bucket, now) = after(&[false, false, true, false, false, false]);
    let refused = bucket.start(now);
    assert_eq!(refused, Refused(denied()));
    let now = now + 10 * SECOND;
    bucket.finish("a", &refused, Some(&Err(denied())), now);
    assert_eq!([bucket.start(now), bucket.start(now)], [Trial, Refused(denied())]);
    bucket.finish("a", &Trial, None, now);
    assert_eq!(bucket.start(now), Trial, "the first trial was abandoned");
    bucket.finish("a", &Trial, Some(&Err(denied())), now);
    assert_eq!(bucket.start(now), Refused(denied()));
    let now = now + 10 * SECOND;
    assert_eq!(bucket.start(now), Trial);
    bucket.finish("a", &Trial, Some(&Ok(())), now);
    assert_eq!([bucket.start(now), bucket.start(now)], [Granted, Granted]);
}

#[test]
fn uploads_resume_without_a_trial_five_minutes_after_a_failure_or_if_the_clock_goes_back() {
    let (mut bucket, now) = after(&[false; 3]);
    assert_eq!(bucket.start(now + 300 * SECOND), Granted);
    let (mut bucket, now) = after(&[false; 3]);
    assert_eq!(bucket.start(now - SECOND), Granted);
}
