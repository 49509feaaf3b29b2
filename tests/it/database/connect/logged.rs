//! Captures everything that this process logs, at the trace level.

use std::io::{self, Write};
use std::sync::{Mutex, Once};

use outbox_runtime::logs;
use outbox_runtime::settings::{LogFormat, Logs};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::util::SubscriberInitExt;

static LOGGED: Mutex<Vec<u8>> = Mutex::new(Vec::new());

/// Sets up logging as the programs do, but writes to memory.
pub(super) fn start() {
    static STARTED: Once = Once::new();
    STARTED.call_once(|| {
        let everything = Logs { level: LevelFilter::TRACE, format: LogFormat::Json };
        logs::subscriber(&everything, || Capture).init();
    });
}

/// What has been logged so far.
pub(super) fn text() -> String {
    String::from_utf8(LOGGED.lock().unwrap().clone()).unwrap()
}

struct Capture;

impl Write for Capture {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LOGGED.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
