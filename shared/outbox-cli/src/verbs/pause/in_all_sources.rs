//! The flow of both kinds of `outbox resume --all-sources`: preview each source, ask once, and
//! change the sources that were listed.

use outbox_ops::Failure;

use crate::all_sources::steering::Steering;
use crate::all_sources::summary::{Judged, Summary};
use crate::args::ResumeArgs;
use crate::backend::Backend;
use crate::exit::Exit;
use crate::output::Output;
use crate::prompt::{ask, can_ask};

/// One kind of resume. `T` is what it did in a source, or would do.
pub(super) struct InAllSources<'a, T> {
    /// `resume`, as in "would resume".
    pub(super) verb: &'static str,
    /// `resumed`.
    pub(super) done: &'static str,
    pub(super) question: &'static str,
    pub(super) is_change: fn(&T) -> bool,
    /// The lines about all sources. They start with the given form of the verb.
    pub(super) totals: &'a dyn Fn(&Summary<T>, &str) -> String,
}

impl<T: Judged + Clone> InAllSources<'_, T> {
    /// Calls `change` only for the sources whose preview is a change.
    pub(super) async fn run(
        &self,
        args: &ResumeArgs,
        via: Option<&str>,
        output: Output,
        preview: impl AsyncFn(&Backend) -> Result<T, Failure>,
        change: impl AsyncFn(&Backend, &T) -> Result<T, Failure>,
    ) -> Result<Exit, Failure> {
        let Self { verb, done, question, is_change, totals } = *self;
        if !args.dry_run && !args.request.yes && !can_ask() {
            return Err(Failure::usage("not a terminal: pass --yes to confirm the resume"));
        }
        let show = |all: Summary<T>, start: &str| {
            let text = totals(&all, start);
            let all = all.expecting_any(is_change, &format!("no source has anything to {verb}"));
            all.show(output, Some(text))
        };

        let steering = Steering::open(via).await?;
        let previews = steering.each(preview).await;
        if args.dry_run {
            return show(previews, &format!("dry run: would {verb}"));
        }

        if !args.request.yes && previews.results().any(is_change) {
            let text = previews.text(Some(totals(&previews, &format!("would {verb}"))));
            if !ask(&format!("{text}\n{question}"))? {
                return Err(Failure::problem(format!("nothing was {done}")));
            }
        }

        let change_if_listed = async |backend: &Backend, listed: &T| {
            if is_change(listed) { change(backend, listed).await } else { Ok(listed.clone()) }
        };
        show(steering.each_previewed(&previews, change_if_listed).await, done)
    }
}
