//! `outbox status`

mod differences;
mod lines;
pub(crate) mod screen;
mod verdict;

use outbox_ops::{Failure, Problem, ProblemSeverity, Request, Status, StatusOptions, age_in_words};
use outbox_runtime::settings::SourceRole;

use crate::all_sources::AllSources;
use crate::all_sources::summary::{Judged, Rank, Summary, Trouble, first_names};
use crate::backend::Backend;
use crate::colour::Colour;
use crate::exit::Exit;
use crate::output::Output;

pub(crate) async fn run(
    options: StatusOptions,
    via: Option<&str>,
    output: Output,
) -> Result<Exit, Failure> {
    let of = async |backend: &Backend| backend.send::<Status>(Request::Status(options)).await;
    let status = match Box::pin(async { of(&Backend::open(via).await?).await }).await {
        Err(failure) if failure.needs_source() => {
            let sources = AllSources::open(via, SourceRole::Admin).await?;
            let all = Summary::of(Box::pin(sources.each(of)).await?).expecting_sources();
            return all.show(output, Some(totals(&all)));
        }
        status => status?,
    };
    let lines = lines::of(&status);
    let colour = Colour::for_stdout();
    let text =
        || format!("{}\n\n{}", verdict::text(&status, colour), screen::text(&status, colour));
    output.show_list(&status, &lines, text)?;
    Ok(if status.healthy { Exit::Ok } else { Exit::Problem })
}

fn totals(all: &Summary<Status>) -> String {
    let sum = |count: fn(&Status) -> i64| all.results().map(count).sum::<i64>();
    let (due, retrying, dead) = (sum(|it| it.due), sum(|it| it.retrying), sum(|it| it.dead));
    let oldest = all.results().map(|it| it.oldest_due_seconds).fold(0.0, f64::max);
    let oldest = if oldest > 0.0 {
        format!(" (the oldest for {})", age_in_words(oldest))
    } else {
        String::new()
    };
    let paused = all.names_where(Status::is_paused).map(|names| first_names(&names));
    let paused = paused.map_or_default(|names| format!("with a pause: {names}\n"));
    let least = if all.results().any(Status::may_miss_messages) { "at least " } else { "" };
    let differences = differences::notes(all);
    let failing = all.names_where(|it| !it.failing.is_empty()).map(|names| first_names(&names));
    let failing = failing.map_or_default(|names| format!("with failures in a consumer: {names}\n"));
    format!(
        "{differences}{paused}{failing}messages: {least}{due} due{oldest}, {retrying} retrying, {dead} dead"
    )
}

impl Judged for Status {
    fn troubles(&self, _: &str) -> Vec<Trouble> {
        let trouble = |problem: &Problem| Trouble {
            rank: match problem.severity {
                Some(ProblemSeverity::Critical) => Rank::Critical,
                Some(ProblemSeverity::Warning) | None => Rank::Warning,
                Some(ProblemSeverity::Info) => Rank::Info,
            },
            cause: format!("{:?}", problem.cause()),
            text: problem.text.clone(),
            next: problem.next.clone(),
        };
        self.problems.iter().map(trouble).collect()
    }

    fn is_paused(&self) -> bool {
        !self.pauses.is_empty()
    }

    #[expect(clippy::cast_possible_truncation, reason = "an age in whole minutes")]
    fn weight(&self) -> (i64, i64) {
        ((self.oldest_due_seconds / 60.0) as i64, self.due + self.retrying + self.dead)
    }
}
