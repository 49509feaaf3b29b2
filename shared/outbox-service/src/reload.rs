//! Watches the destinations file. `relay.rs` switches to the new destinations between two visits.
//!
//! It reads the file every second and compares the text. Unlike file events, that works on network
//! file systems, and when Kubernetes swaps a link above the file.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use outbox::Destinations;
use outbox_runtime::SdkConfig;
use outbox_runtime::advice::Failure;
use outbox_runtime::aws_access::{check_region, needing_region};
use outbox_runtime::settings::read_text;
use tokio::sync::watch;

use crate::metrics::PrometheusMetrics;

const READ_EVERY: Duration = Duration::from_secs(1);

pub(crate) struct Watched {
    /// Those of the settings, or the last valid ones in the file.
    pub(crate) destinations: watch::Receiver<Destinations>,
    reader: Option<thread::Thread>,
}

impl Watched {
    pub(crate) fn read_now(&self) {
        self.reader.iter().for_each(thread::Thread::unpark);
    }
}

pub(crate) fn watch(
    path: Option<PathBuf>,
    of_settings: &Destinations,
    aws: SdkConfig,
    metrics: Arc<PrometheusMetrics>,
) -> Result<Watched, Failure> {
    // A pipe can be read only once.
    let Some(path) = path.filter(|path| path.is_file()) else {
        return Ok(Watched { destinations: watch::channel(of_settings.clone()).1, reader: None });
    };

    // The file may have changed since the settings were read.
    let refuse = |problem| Failure::usage(format!("OUTBOX_DESTINATIONS_FILE: {problem}"));
    let text = read(&path).map_err(refuse)?;
    let (sender, receiver) = watch::channel(parse(&text, of_settings, &aws).map_err(refuse)?);

    let mut file = File {
        path,
        of_settings: of_settings.clone(),
        aws,
        metrics,
        in_force: text,
        last_problem: None,
    };

    let reader = thread::spawn(move || {
        loop {
            thread::park_timeout(READ_EVERY);
            if let Some(destinations) = file.check() {
                sender.send_replace(destinations);
            }
        }
    });
    Ok(Watched { destinations: receiver, reader: Some(reader.thread().clone()) })
}

struct File {
    path: PathBuf,
    /// They say whether the file is for one outbox or for many.
    of_settings: Destinations,
    aws: SdkConfig,
    metrics: Arc<PrometheusMetrics>,
    /// The text of the last valid destinations.
    in_force: String,
    /// What was wrong at the last check, and whether that is logged.
    last_problem: Option<(String, bool)>,
}

impl File {
    /// Returns the destinations if they have changed and are valid.
    fn check(&mut self) -> Option<Destinations> {
        match self.read_if_changed() {
            Ok(changed) => {
                self.metrics.file_is_broken(false);
                if let Some((_, true)) = self.last_problem.take() {
                    tracing::info!(file = %self.path.display(), "destinations file is valid again");
                }
                changed
            }
            Err(problem) => {
                self.report(problem);
                None
            }
        }
    }

    fn read_if_changed(&mut self) -> Result<Option<Destinations>, String> {
        let text = read(&self.path)?;
        if text == self.in_force {
            return Ok(None);
        }
        let destinations = parse(&text, &self.of_settings, &self.aws)?;
        self.in_force = text;
        Ok(Some(destinations))
    }

    /// Logs a problem once, when two checks in a row have found it. A single check may see a
    /// half-written file.
    fn report(&mut self, problem: String) {
        match &mut self.last_problem {
            Some((last, is_logged)) if *last == problem => {
                if !std::mem::replace(is_logged, true) {
                    self.metrics.file_is_broken(true);
                    tracing::error!(
                        file = %self.path.display(),
                        error = problem,
                        "destinations file is broken, so the old destinations stay in force"
                    );
                }
            }
            other => *other = Some((problem, false)),
        }
    }
}

fn read(path: &Path) -> Result<String, String> {
    read_text(path).map_err(|error| format!("cannot be read ({error})"))
}

/// Refuses what would stop the relay at its start.
fn parse(text: &str, of_settings: &Destinations, aws: &SdkConfig) -> Result<Destinations, String> {
    let destinations = of_settings.reread(text).map_err(|error| error.to_string())?;
    let in_need = needing_region(&destinations);
    check_region(aws, in_need.as_deref()).map_err(|failure| failure.message)?;
    Ok(destinations)
}
