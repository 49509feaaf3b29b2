//! The settings for wakes, probes and a slow timer. They are checked with `Settings`, and read
//! separately.

use std::time::Duration;

use outbox::Target;

use crate::settings::reader::Reader;
use crate::settings::{Setting, table};

/// `OUTBOX_WAKE_QUEUE_URL` from the environment. `None` if it is unset, or if
/// [`super::Settings::from_env`] refuses it.
pub fn wake_queue() -> Option<String> {
    read_queue(&mut Reader::from_env(), &table::WAKE_QUEUE)
}

/// `OUTBOX_PROBE_QUEUE_URL` from the environment. `None` if it is unset, or if
/// [`super::Settings::from_env`] refuses it.
pub fn probe_queue() -> Option<String> {
    read_queue(&mut Reader::from_env(), &table::PROBE_QUEUE)
}

/// `OUTBOX_RUN_INTERVAL_SECONDS` from the environment. `None` if it is unset, or if
/// [`super::Settings::from_env`] refuses it.
pub fn run_interval() -> Option<Duration> {
    Reader::from_env().seconds_if_given(&table::RUN_INTERVAL)
}

pub(super) fn check(reader: &mut Reader) {
    read_queue(reader, &table::WAKE_QUEUE);
    read_queue(reader, &table::PROBE_QUEUE);
    reader.seconds_if_given(&table::RUN_INTERVAL);
}

fn read_queue(reader: &mut Reader, setting: &Setting) -> Option<String> {
    let url = reader.text(setting)?;
    let problem = match Target::parse(url) {
        Ok(target) if target.is_fifo() => "is FIFO, but must be a standard queue",
        Ok(_) if !url.starts_with("arn:") => return Some(url.to_owned()),
        _ => "is not a queue URL",
    };
    reader.refuse(setting, problem);
    None
}
