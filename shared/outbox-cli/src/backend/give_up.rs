//! Runs a give-up's steps until no message is left, for the command line and the console.

use std::time::Duration;

use outbox_ops::{Failure, GiveUp, GivenUp, Request, messages_in_words};
use tokio::time::{Instant, sleep};

use super::Backend;
use crate::signals::check_interruption;

/// How long to wait for handlers that are working on the remaining messages.
const MAX_WAIT: Duration = Duration::from_secs(15);

const RETRY_PAUSE: Duration = Duration::from_millis(500);

impl Backend {
    /// The reply has the first step's count, and the sum of what all steps gave up. `show` gets
    /// that sum before each further step. A signal ends it between steps.
    pub(crate) async fn give_up(
        &self,
        give_up: &GiveUp,
        actor: &str,
        show: &dyn Fn(&GivenUp),
    ) -> Result<GivenUp, Failure> {
        let step = async |request: &GiveUp| {
            let request = Request::GiveUp(Box::new(request.clone()));
            self.step::<GivenUp>(request, actor).await.map(|(reply, _)| reply)
        };
        let mut whole = step(give_up).await?;
        let rest = GiveUp { counted: whole.counted, operation: whole.operation, ..give_up.clone() };
        let mut deadline = Instant::now() + MAX_WAIT;

        while whole.left > 0 && Instant::now() < deadline {
            show(&whole);
            sleep(RETRY_PAUSE).await;
            let so_far = messages_in_words(whole.given_up);
            let stopped = |failure: Failure, least: &str| {
                failure
                    .and(&format!("it gave up {least}{so_far}, and the same command does the rest"))
            };
            check_interruption().map_err(|failure| stopped(failure, ""))?;
            let next = step(&rest).await.map_err(|failure| stopped(failure, "at least "))?;
            if next.given_up > 0 {
                deadline = Instant::now() + MAX_WAIT;
            }
            whole.given_up += next.given_up;
            whole.left = next.left;
        }
        Ok(whole)
    }
}
